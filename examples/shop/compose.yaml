# Stele between MongoDB, MySQL and Cassandra: `docker compose up --wait`. See README.md.
name: stele-shop

x-health: &health
  interval: 5s
  timeout: 20s
  retries: 60

# The databases are not published, so only these containers can reach them.
services:
  mongodb:
    image: mongo:8.0
    # Change streams need a replica set.
    command: [--replSet, shop, --bind_ip_all]
    healthcheck:
      <<: *health
      test: [CMD, mongosh, --quiet, --eval, "db.hello()"]

  load-orders:
    image: mongo:8.0
    entrypoint:
      - mongosh
      - mongodb://mongodb:27017/store?directConnection=true
      - --quiet
      - --eval
      - |
        try { rs.conf(); } catch (error) { rs.initiate({_id: "shop", members: [{_id: 0, host: "mongodb:27017"}]}); }
        while (!db.hello().isWritablePrimary) sleep(200);
        if (!db.getCollectionNames().includes("orders")) {
          db.createCollection("orders", {changeStreamPreAndPostImages: {enabled: true}});
          db.orders.insertMany(EJSON.parse(require("fs").readFileSync("/orders.json", "utf8")));
        }
    volumes: ["./databases/orders.json:/orders.json:ro"]
    depends_on:
      mongodb: {condition: service_healthy}

  mysql:
    image: mysql:8.4
    command: [--gtid-mode=ON, --enforce-gtid-consistency=ON, --binlog-row-metadata=FULL]
    environment:
      MYSQL_ALLOW_EMPTY_PASSWORD: "yes"
      MYSQL_ROOT_HOST: localhost
      MYSQL_DATABASE: billing
    volumes: ["./databases/billing.sql:/docker-entrypoint-initdb.d/billing.sql:ro"]
    healthcheck:
      <<: *health
      # The server listens on TCP only after it has run billing.sql.
      test: [CMD, mysql, --host=127.0.0.1, --user=stele, --password=billing-secret, --execute=select 1]

  cassandra:
    image: cassandra:5.0
    environment:
      MAX_HEAP_SIZE: 1G
      HEAP_NEWSIZE: 256M
    healthcheck:
      <<: *health
      test: [CMD, cqlsh, --execute, describe keyspaces]

  stele:
    image: ${STELE_IMAGE:-stele:local}
    build: ../..
    environment:
      STELE_SECRET_BILLING: billing-secret
    working_dir: /shop
    volumes: [".:/shop:ro"]
    # This example runs without authentication, so the port is published on loopback only.
    ports: ["127.0.0.1:${STELE_PORT:-8080}:8080"]
    healthcheck:
      <<: *health
      test: [CMD, stele, source, list]
    depends_on:
      load-orders: {condition: service_completed_successfully}
      mysql: {condition: service_healthy}
      cassandra: {condition: service_healthy}
