import com.datastax.oss.driver.api.core.CqlSession;
import com.datastax.oss.driver.api.core.config.DefaultDriverOption;
import com.datastax.oss.driver.api.core.config.DriverConfigLoader;
import com.datastax.oss.driver.api.core.cql.BatchStatement;
import com.datastax.oss.driver.api.core.cql.BatchStatementBuilder;
import com.datastax.oss.driver.api.core.cql.BoundStatement;
import com.datastax.oss.driver.api.core.cql.DefaultBatchType;
import com.datastax.oss.driver.api.core.cql.PreparedStatement;
import com.datastax.oss.driver.api.core.cql.Row;
import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;
import java.time.temporal.ChronoUnit;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.SplittableRandom;
import java.util.concurrent.Callable;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;
import java.util.stream.Stream;

/** Measures durable event writes and user-range reads per server CPU-second, of Stele and of Cassandra. Both listen on loopback. */
public final class Compare {
    static final String HOST = "127.0.0.1";
    static final int ROWS_PER_READ = 100;
    static final Duration TIMEOUT = Duration.ofSeconds(180);
    /** A server that uses less CPU than this in one second has finished its flushes and compactions. */
    static final double IDLE_CPU_SECONDS = 0.08;
    static final Instant START = Instant.now().truncatedTo(ChronoUnit.DAYS);
    static final String[] KINDS = {"view", "click", "search", "cart", "buy"};
    static final String[] COUNTRIES = {"US", "DE", "BR", "IN", "JP", "FR"};
    /** The settings that Stele inherits. bench/all.sh turns authentication on in this way. */
    static final List<String> INHERITED = List.of(System.getenv().getOrDefault("STELE_TEST_INHERIT", "").split(" "));
    static final String TOKEN = INHERITED.contains("STELE_TOKEN") ? System.getenv("STELE_TOKEN") : null;
    static final List<Process> PROCESSES = new CopyOnWriteArrayList<>();

    /** About 400 bytes as JSON. The same id always gives the same event. */
    record Event(String user, Instant at, long id, String kind, String session, String country, double price, long quantity, String message) {
        static Event of(long id, int users) {
            SplittableRandom random = new SplittableRandom(id);
            StringBuilder message = new StringBuilder();
            for (int word = 0; word < 40; word++) {
                message.append(Integer.toString(50_000 + 7_919 * random.nextInt(random.nextInt(2_000) + 1), 36)).append(' ');
            }
            // Each run of consecutive ids, one per user, visits the users in a scattered order.
            String user = userName(id % users * 1_000_003L % users);
            String kind = KINDS[random.nextInt(KINDS.length)];
            String country = COUNTRIES[random.nextInt(COUNTRIES.length)];
            String session = Long.toHexString(random.nextLong());
            double price = random.nextInt(100_000) / 100.0;
            return new Event(user, START.plusMillis(id), id, kind, session, country, price, random.nextInt(10), message.toString());
        }

        String json() {
            return "{\"user_id\":\"" + user + "\",\"at\":\"" + at + "\",\"event_id\":" + id + ",\"kind\":\"" + kind + "\",\"session\":\""
                + session + "\",\"country\":\"" + country + "\",\"price\":" + price + ",\"quantity\":" + quantity + ",\"message\":\""
                + message + "\"}\n";
        }
    }

    interface Database {
        Process process();

        /** Returns once the events are durable. */
        void write(List<Event> events) throws Exception;

        /** The event ids of the user's newest rows, newest first. All columns are fetched. */
        List<Long> read(String user) throws Exception;
    }

    interface Task {
        void run(long index) throws Exception;
    }

    static final class Stele implements Database {
        final HttpClient http = HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).proxy(HttpClient.Builder.NO_PROXY).build();
        final Process process;
        final String base;

        Stele(String binary, Path work) throws Exception {
            int port = freePort();
            base = "http://" + HOST + ":" + port + "/v1/tables";
            String data = work.resolve("stele").toString();
            process = start(List.of(binary, "up", "--listen", HOST + ":" + port, "--dir", data), work.resolve("stele.log"), port);
            send(post("", "application/json", """
                {"name": "raw.events", "time_column": "at",
                 "key": [{"user_id": "string"}, {"at": "timestamp desc"}, {"event_id": "int64"}],
                 "columns": {"kind": "string", "session": "string", "country": "string", "price": "float64", "quantity": "int64",
                             "message": "string"}}
                """));
        }

        HttpRequest.Builder post(String path, String type, String body) {
            return HttpRequest.newBuilder(URI.create(base + path)).header("content-type", type).POST(HttpRequest.BodyPublishers.ofString(body));
        }

        /** Retries after backpressure. The rejected attempts count as server CPU. */
        String send(HttpRequest.Builder builder) throws Exception {
            if (TOKEN != null) {
                builder.header("authorization", "Bearer " + TOKEN);
            }
            HttpRequest request = builder.timeout(TIMEOUT).build();
            for (Instant deadline = Instant.now().plus(TIMEOUT); ; Thread.sleep(200)) {
                HttpResponse<String> response = http.send(request, HttpResponse.BodyHandlers.ofString());
                int status = response.statusCode();
                if (status == 200 || status == 201) {
                    return response.body();
                }
                if ((status != 429 && status != 503) || Instant.now().isAfter(deadline)) {
                    throw new IOException("Stele answered " + status + ": " + response.body());
                }
            }
        }

        public Process process() {
            return process;
        }

        public void write(List<Event> events) throws Exception {
            StringBuilder body = new StringBuilder();
            events.forEach(event -> body.append(event.json()));
            send(post("/raw.events/ingest", "application/x-ndjson", body.toString()));
        }

        public List<Long> read(String user) throws Exception {
            URI uri = URI.create(base + "/raw.events/rows?user_id=" + user + "&limit=" + ROWS_PER_READ);
            String page = send(HttpRequest.newBuilder(uri)), name = "\"event_id\":";
            List<Long> ids = new ArrayList<>();
            for (int at = page.indexOf(name); at >= 0; at = page.indexOf(name, at + 1)) {
                ids.add(Long.valueOf(page.substring(at + name.length(), page.indexOf(',', at))));
            }
            return ids;
        }
    }

    static final class Cassandra implements Database {
        /** The packages of the JDK that Cassandra and its libraries reach into. */
        static final String OPENED = """
            java.base/java.io java.base/java.lang java.base/java.lang.module java.base/java.lang.ref java.base/java.lang.reflect
            java.base/java.math java.base/java.net java.base/java.nio java.base/java.util java.base/java.util.concurrent
            java.base/java.util.concurrent.atomic java.base/jdk.internal.loader java.base/jdk.internal.math java.base/jdk.internal.misc
            java.base/jdk.internal.module java.base/jdk.internal.ref java.base/jdk.internal.reflect java.base/jdk.internal.util
            java.base/jdk.internal.util.jar java.base/sun.nio.ch java.management.rmi/com.sun.jmx.remote.internal.rmi
            java.rmi/sun.rmi.registry java.rmi/sun.rmi.server java.sql/java.sql jdk.management/com.sun.management.internal
            jdk.unsupported/sun.misc
            """;
        static final String SETTINGS = """
            cluster_name: bench
            num_tokens: 1
            partitioner: org.apache.cassandra.dht.Murmur3Partitioner
            endpoint_snitch: SimpleSnitch
            listen_address: %1$s
            rpc_address: %1$s
            storage_port: %2$d
            native_transport_port: %3$d
            start_native_transport: true
            seed_provider:
              - class_name: org.apache.cassandra.locator.SimpleSeedProvider
                parameters:
                  - seeds: "%1$s:%2$d"
            commitlog_sync: batch
            storage_compatibility_mode: NONE
            sstable:
              selected_format: bti
            memtable:
              configurations:
                trie:
                  class_name: TrieMemtable
                default:
                  inherits: trie
            memtable_allocation_type: offheap_objects
            batch_size_warn_threshold: 4096KiB
            batch_size_fail_threshold: 8192KiB
            unlogged_batch_across_partitions_warn_threshold: 100000
            write_request_timeout: 60000ms
            read_request_timeout: 60000ms
            """;
        static final String LOGGING = """
            <configuration>
              <appender name="out" class="ch.qos.logback.core.ConsoleAppender"><encoder><pattern>%level %msg%n</pattern></encoder></appender>
              <root level="WARN"><appender-ref ref="out"/></root>
            </configuration>
            """;

        final Process process;
        final CqlSession session;
        final PreparedStatement insert;
        final PreparedStatement select;

        Cassandra(Path work) throws Exception {
            int port = freePort();
            process = start(command(work, port), work.resolve("cassandra.log"), port);
            DriverConfigLoader driver = DriverConfigLoader.programmaticBuilder().withDuration(DefaultDriverOption.REQUEST_TIMEOUT, TIMEOUT)
                .withDuration(DefaultDriverOption.CONNECTION_INIT_QUERY_TIMEOUT, TIMEOUT)
                .withDuration(DefaultDriverOption.CONTROL_CONNECTION_TIMEOUT, TIMEOUT)
                .withBoolean(DefaultDriverOption.METADATA_SCHEMA_ENABLED, false).build();
            session = CqlSession.builder().addContactPoint(new InetSocketAddress(HOST, port)).withLocalDatacenter("datacenter1")
                .withConfigLoader(driver).build();
            session.execute("create keyspace raw with replication = {'class': 'SimpleStrategy', 'replication_factor': 1}");
            session.execute("create table raw.events (user_id text, at timestamp, event_id bigint, kind text, session text, country text,"
                + " price double, quantity bigint, message text, primary key (user_id, at, event_id))"
                + " with clustering order by (at desc, event_id asc)");
            insert = session.prepare("insert into raw.events (user_id, at, event_id, kind, session, country, price, quantity, message)"
                + " values (?, ?, ?, ?, ?, ?, ?, ?, ?)");
            select = session.prepare("select * from raw.events where user_id = ? limit " + ROWS_PER_READ);
        }

        static List<String> command(Path work, int port) throws IOException {
            Path settings = Files.writeString(work.resolve("cassandra.yaml"), SETTINGS.formatted(HOST, freePort(), port));
            Path logging = Files.writeString(work.resolve("logback.xml"), LOGGING);
            Path data = Files.createDirectories(work.resolve("cassandra"));
            String classPath = Files.readString(work.resolve("server.classpath")).trim();
            String jamm = Arrays.stream(classPath.split(":")).filter(jar -> jar.contains("/jamm-")).findFirst()
                .orElseThrow(() -> new IOException("the class path of cassandra-all has no jamm agent"));
            List<String> command = new ArrayList<>(List.of(Path.of(System.getProperty("java.home"), "bin", "java").toString(),
                "-Xms4G", "-Xmx4G", "-XX:+AlwaysPreTouch", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=300", "-javaagent:" + jamm,
                "-Djdk.attach.allowAttachSelf=true", "-Dio.netty.tryReflectionSetAccessible=true", "-Djava.net.preferIPv4Stack=true",
                "-Dcassandra-foreground=yes", "-Dcassandra.skip_wait_for_gossip_to_settle=0", "-Dcassandra.config=" + settings.toUri(),
                "-Dcassandra.storagedir=" + data, "-Dcassandra.triggers_dir=" + data, "-Dlogback.configurationFile=" + logging));
            for (String name : OPENED.trim().split("\\s+")) {
                command.add("--add-opens=" + name + "=ALL-UNNAMED");
            }
            command.addAll(List.of("-cp", classPath, "org.apache.cassandra.service.CassandraDaemon"));
            return command;
        }

        public Process process() {
            return process;
        }

        BoundStatement bind(Event e) {
            return insert.bind(e.user(), e.at(), e.id(), e.kind(), e.session(), e.country(), e.price(), e.quantity(), e.message());
        }

        public void write(List<Event> events) {
            if (events.size() == 1) {
                session.execute(bind(events.get(0)));
                return;
            }
            BatchStatementBuilder batch = BatchStatement.builder(DefaultBatchType.UNLOGGED);
            events.forEach(event -> batch.addStatement(bind(event)));
            session.execute(batch.build());
        }

        public List<Long> read(String user) {
            List<Long> ids = new ArrayList<>();
            for (Row row : session.execute(select.bind(user))) {
                ids.add(row.getLong("event_id"));
            }
            return ids;
        }
    }

    static String userName(long number) {
        return "user-" + number;
    }

    static int freePort() throws IOException {
        try (ServerSocket socket = new ServerSocket(0, 1, InetAddress.getByName(HOST))) {
            return socket.getLocalPort();
        }
    }

    /** Starts a server, and waits until it accepts connections on the port. */
    static Process start(List<String> command, Path log, int port) throws Exception {
        ProcessBuilder builder = new ProcessBuilder(command).redirectErrorStream(true).redirectOutput(log.toFile());
        builder.environment().keySet().removeIf(name -> (name.startsWith("STELE_") && !INHERITED.contains(name)) || name.startsWith("OTEL_"));
        Process process = builder.start();
        PROCESSES.add(process);
        for (Instant deadline = Instant.now().plus(TIMEOUT); process.isAlive() && Instant.now().isBefore(deadline); Thread.sleep(200)) {
            try {
                new Socket(HOST, port).close();
                return process;
            } catch (IOException notListening) {
                // The server is still starting.
            }
        }
        throw new IOException("the server did not start. Its log:\n" + Files.readString(log));
    }

    static void stopServers() {
        for (Process process : PROCESSES) {
            process.descendants().forEach(ProcessHandle::destroyForcibly);
            process.destroyForcibly().onExit().orTimeout(30, TimeUnit.SECONDS).join();
        }
    }

    /** User and system time of a server and its running child processes. */
    static double cpuSeconds(Process process) {
        return Stream.concat(Stream.of(process.toHandle()), process.descendants())
            .mapToDouble(handle -> handle.info().totalCpuDuration().orElse(Duration.ZERO).toMillis() / 1e3).sum();
    }

    /** The CPU time of a server at the start of its first idle second. */
    static double cpuWhenIdle(Process process) throws Exception {
        for (Instant deadline = Instant.now().plus(TIMEOUT); Instant.now().isBefore(deadline); ) {
            double before = cpuSeconds(process);
            Thread.sleep(1_000);
            if (cpuSeconds(process) - before < IDLE_CPU_SECONDS) {
                return before;
            }
        }
        throw new IOException("a server is still busy " + TIMEOUT.toSeconds() + " s after its last request");
    }

    /** Runs the task for each index below the count. Returns the server's CPU time, with the background work that follows. */
    static double measure(Database database, int clients, long count, Task task) throws Exception {
        double before = cpuWhenIdle(database.process());
        AtomicLong next = new AtomicLong();
        Callable<Void> client = () -> {
            for (long index = next.getAndIncrement(); index < count; index = next.getAndIncrement()) {
                task.run(index);
            }
            return null;
        };
        ExecutorService pool = Executors.newFixedThreadPool(clients);
        try {
            for (Future<Void> done : pool.invokeAll(Collections.nCopies(clients, client))) {
                done.get();
            }
        } finally {
            pool.shutdownNow();
        }
        return cpuWhenIdle(database.process()) - before;
    }

    /** Writes and reads per CPU-second in one round. A wrong answer ends the run. */
    static double[] round(Database database, int round, Map<String, Integer> settings) throws Exception {
        int rows = settings.get("rows"), batch = settings.get("batch"), users = settings.get("users");
        int reads = settings.get("reads"), clients = settings.get("clients");
        long first = (long) round * rows, end = first + rows;
        double writing = measure(database, clients, (rows + batch - 1) / batch, index -> {
            List<Event> events = new ArrayList<>();
            for (long id = first + index * batch; id < end && events.size() < batch; id++) {
                events.add(Event.of(id, users));
            }
            database.write(events);
        });
        double reading = measure(database, clients, reads, index -> {
            long newest = end - 1 - new SplittableRandom(first + index).nextInt(users);
            List<Long> expected = Stream.iterate(newest, id -> id - users).limit(ROWS_PER_READ).toList();
            String user = Event.of(newest, users).user();
            if (!database.read(user).equals(expected)) {
                throw new IOException(database.getClass().getSimpleName() + " returned wrong rows for " + user);
            }
        });
        return new double[] {rows / writing, reads / reading};
    }

    static Map<String, Integer> settings(String[] arguments) {
        Map<String, Integer> settings =
            new HashMap<>(Map.of("rows", 1_000_000, "batch", 100, "users", 5_000, "reads", 30_000, "clients", 16, "rounds", 5));
        for (String argument : arguments) {
            String[] pair = argument.split("=", 2);
            if (pair.length < 2 || !settings.containsKey(pair[0]) || !pair[1].matches("[1-9][0-9]{0,7}")) {
                throw new IllegalArgumentException("'" + argument + "': write NAME=NUMBER, with a name of " + settings.keySet());
            }
            settings.put(pair[0], Integer.valueOf(pair[1]));
        }
        if (settings.get("rows") / settings.get("users") < ROWS_PER_READ) {
            throw new IllegalArgumentException("rows must be at least " + ROWS_PER_READ + " times users");
        }
        return settings;
    }

    static String summary(double[] values, String format) {
        double[] sorted = Arrays.stream(values).sorted().toArray();
        double median = (sorted[(sorted.length - 1) / 2] + sorted[sorted.length / 2]) / 2;
        return String.format(format + " [" + format + "-" + format + "]", median, sorted[0], sorted[sorted.length - 1]);
    }

    static void compare(Database stele, Database cassandra, Map<String, Integer> settings) throws Exception {
        int rounds = settings.get("rounds");
        // By workload, then Stele, Cassandra and their ratio, then round.
        double[][][] results = new double[2][3][rounds];
        // Round 0 warms up the JIT compiler and the caches.
        for (int round = 0; round <= rounds; round++) {
            double[] ours = round(stele, round, settings), theirs = round(cassandra, round, settings);
            System.err.printf("round %d: Stele %.0f and %.0f, Cassandra %.0f and %.0f%n", round, ours[0], ours[1], theirs[0], theirs[1]);
            for (int workload = 0; workload < 2 && round > 0; workload++) {
                results[workload][0][round - 1] = ours[workload];
                results[workload][1][round - 1] = theirs[workload];
                results[workload][2][round - 1] = ours[workload] / theirs[workload];
            }
        }
        System.out.println(settings + "\n\n| Per server CPU-second | Stele | Cassandra | Ratio |\n|---|---:|---:|---:|");
        String[] names = {"Durable event writes", "Reads of a user's newest " + ROWS_PER_READ + " rows"};
        for (int workload = 0; workload < 2; workload++) {
            double[][] of = results[workload];
            System.out.printf("| %s | %s | %s | %s |%n", names[workload], summary(of[0], "%.0f"), summary(of[1], "%.0f"), summary(of[2], "%.2f"));
        }
    }

    public static void main(String[] arguments) {
        Runtime.getRuntime().addShutdownHook(new Thread(Compare::stopServers));
        try {
            Map<String, Integer> settings = settings(Arrays.copyOfRange(arguments, 2, arguments.length));
            Path work = Path.of(arguments[1]);
            compare(new Stele(arguments[0], work), new Cassandra(work), settings);
        } catch (Exception e) {
            e.printStackTrace();
            System.exit(1);
        }
        // The driver's threads would keep the process alive.
        System.exit(0);
    }
}
