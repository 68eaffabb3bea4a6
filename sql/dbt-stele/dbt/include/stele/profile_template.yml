fixed:
  type: stele
prompts:
  host: {hint: the host of a gateway, default: 127.0.0.1}
  port: {hint: its PostgreSQL port, default: 5432, type: int}
  password: {hint: "an API token, if authentication is on", default: "", hide_input: true}
  schema: {hint: the dataset of the models}
  threads: {default: 4, type: int}
