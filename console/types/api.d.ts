// The REST responses that the console reads. The OpenAPI document at /openapi.json describes every field.
// Rates are per second, and times are RFC 3339 text.

/** An integer that may exceed 2^53. `lib/json.js` parses such numbers as bigint. */
type Int = number | bigint;
type Json = null | boolean | Int | import("../assets/lib/json.js").Numeral | string | Json[] | { [name: string]: Json };
/** Pairs of times. An open end is null. */
type Windows = [string | null, string | null][];
type Metric = "rows" | "reads" | "writes" | "bytes" | "read_bytes" | "written_bytes";

interface Percentiles {
  p50: number;
  p99: number;
}

/** A row key or key prefix, decoded with its table's schema. */
interface DecodedKey {
  hex: string;
  /** Such as `user_id=42, ts=2026-01-01T00:00:00Z`. Bytes that are no whole part follow in hexadecimal. */
  text: string;
  /** The whole visible parts. `text` is the form that a query parameter of `GET /v1/tables/{table}/rows` takes. */
  parts: { name: string; text: string }[];
  /** The `at` of a split at exactly this key. Null if no key part values give it. */
  values: Json[] | null;
}

/** GET /v1/admin/process */
interface ProcessInfo {
  role: "master" | "gateway";
  version: string;
  cluster: string | null;
  pg_port?: number | null;
}

interface Attention {
  severity: "critical" | "warning" | "info";
  kind: string;
  message: string;
  advice: string;
  /** What the item is about. */
  subject: "masters" | "servers" | "gateways" | "tables" | "procedures" | "derived" | "connectors" | "backups";
  /** The table, if it is about one. */
  table: string | null;
  /** The tablet server, if it is about one. */
  server?: Int | null;
}

/** GET /v1/admin/overview. A count is null if its source did not answer. */
interface Overview {
  now: string;
  /** Most severe first. */
  attention: Attention[];
  masters: { live: number; total: number } | null;
  servers: { live: number; total: number } | null;
  gateways: { live: number; total: number } | null;
  tables: number;
  tablets: { open: number; total: number };
  bytes: Int | null;
  reads: number | null;
  writes: number | null;
  running_procedures: number | null;
  /** The number of production's derived tables by state. */
  derived: Record<string, number>;
}

interface HistoryPoint {
  at: string;
  reads: number;
  writes: number;
  read_bytes: number;
  written_bytes: number;
  errors: number;
  throttled: number;
  read_latency_ms: Percentiles | null;
  write_latency_ms: Percentiles | null;
  query_latency_ms: Percentiles | null;
  storage_bytes: Int;
}

/** GET /v1/admin/history?window=15m */
interface ClusterHistory {
  from: string;
  to: string;
  step_seconds: number;
  points: HistoryPoint[];
}

interface VolumeSpace {
  free_bytes: number;
  total_bytes: number;
}

interface ProcessResources {
  uptime_seconds: number;
  cpu_cores: number | null;
  cpu_limit_cores: number;
  memory_bytes: number | null;
  memory_limit_bytes: number | null;
  disk: VolumeSpace | null;
  store_disk: VolumeSpace | null;
}

/** GET /v1/admin/masters, in `masters` */
interface MasterStatus {
  node: Int;
  address: string;
  votes: boolean;
  leads: boolean;
  matched: Int;
  term: Int;
  lag: Int;
  silent_ms: number | null;
  resources: ProcessResources | null;
}

/** GET /v1/admin/servers, in `servers` */
interface ServerStatus {
  id: Int;
  incarnation: Int;
  live: boolean;
  address: string;
  draining: boolean;
  tablets: number;
  bytes: Int;
  reads: number;
  writes: number;
  silent_ms: number | null;
  waiting_tablets: number;
  stats: {
    version: string;
    started_at: string;
    memtable_bytes: number;
    memtable_limit_bytes: number;
    cache_bytes: number;
    cache_limit_bytes: number;
    /** From 0 to 1. Null without lookups. */
    cache_hit_ratio: number | null;
    cache_row_read_bytes: number;
    block_excerpt_rate: number;
    block_promotion_rate: number;
    wal_bytes: number;
    wal_write_rate: number;
    write_stall_rate: number;
    resources: ProcessResources | null;
  } | null;
  zone: string | null;
  /** Null without `log: replicated`. */
  wal_replicas: number[] | null;
  /** Null if the server is dead or has none. */
  stage_worker: {
    /** Null while the worker is starting or has failed. */
    address: string | null;
    build: string;
    memory_bytes: number;
    memory_limit_bytes: number;
    restarts: number;
    last_failure: string | null;
  } | null;
}

/** GET /v1/admin/gateways, in `gateways` */
interface GatewayStatus {
  id: string;
  name: string;
  address: string;
  version: string;
  started_at: string;
  runs: boolean;
  live: boolean;
  silent_ms: number;
  requests: number;
  errors: number;
  throttled: number;
  read_latency_ms: Percentiles | null;
  write_latency_ms: Percentiles | null;
  running_queries: number;
  resources: ProcessResources | null;
}

/** GET /v1/admin/queries, in `queries` */
interface RunningQuery {
  id: string;
  protocol?: string;
  gateway: string;
  sql: string;
  user: string | null;
  started_at: string;
  elapsed_ms: number;
}

interface PastQuery extends Omit<RunningQuery, "elapsed_ms"> {
  duration_ms: number;
  outcome: "completed" | "failed" | "cancelled";
}

/** GET /v1/admin/query-history */
interface QueryHistory {
  recent: PastQuery[];
  slow: PastQuery[];
  slow_ms: number;
}

/** GET /v1/admin/tables?search=&kind=&order=&offset=&limit= gives `{total, tables}`. GET /v1/admin/tables/{table} gives one. */
interface TableSummary {
  name: string;
  kind: "raw" | "derived" | "system";
  view: boolean;
  description: string | null;
  protected: boolean;
  tablets: number;
  unavailable_tablets: number;
  bytes: Int;
  reads: number;
  writes: number;
  sstables: number;
  compaction_debt_bytes: Int;
}

/** GET /v1/admin/tablets?table=&limit=&after= gives `{tablets, next}`. */
interface TabletStatus {
  id: Int;
  table: string;
  start: string;
  end: string | null;
  /** Null at the start of the table. */
  start_key: DecodedKey | null;
  /** Null at the end of the table. */
  end_key: DecodedKey | null;
  server: Int | null;
  state: string;
  bytes: Int;
  reads: number;
  writes: number;
  procedure: Int | null;
  replicas?: { server: Int; staleness_ms: number | null }[];
  waits_for_server: Int | null;
  storage: {
    sstables: number;
    sorted_runs: number;
    memtable_bytes: number;
    compaction_debt_bytes: Int;
    damaged_objects: number;
    scrubbed_at: string | null;
  } | null;
}

interface HeatRow {
  table: string;
  start: DecodedKey | null;
  end: DecodedKey | null;
  values: number[];
}

/** GET /v1/admin/heatmap?table=&metric=&window=&rows=&start=&end= */
interface HeatMap {
  metric: Metric;
  from: string;
  step_seconds: number;
  recorded: boolean[];
  rows: HeatRow[];
}

/** GET /v1/admin/hot-keys?table=&metric=&window=&limit=, in `keys` */
interface HotKey {
  table: string;
  key: DecodedKey;
  /** The tablet in which the key starts. */
  tablet: Int | null;
  /** Whether that tablet starts at the key, so that a split there is impossible. */
  starts_tablet: boolean;
  reads: number;
  writes: number;
  read_bytes: number;
  written_bytes: number;
  share: number;
}

/** GET /v1/admin/procedures, in `procedures` */
interface ProcedureStatus {
  id: Int;
  what: string;
  why: string;
  step: string;
  progress: string | null;
  error: string | null;
  begun_at: string;
  ended_at: string | null;
  made: Int[];
  /** The decoded key of a finished split, while one of its new tablets exists. */
  split_key: string | null;
}

/** GET /v1/changes?table=&kind=&who=&limit=&after= gives `{changes, next}`, newest first. */
interface Change {
  change: Int;
  at: string;
  kind: string;
  /** Empty for production. */
  environment: string;
  tables: string[];
  windows: Windows;
  /** What an administrative change did, such as `split tablet 7`. */
  detail: string | null;
  who: string | null;
  why: string | null;
  commit: string | null;
}
