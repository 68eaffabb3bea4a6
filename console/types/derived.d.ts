// The REST responses about derived tables that the console reads.

/** GET /v1/dag?environment=&select=&around=&depth= */
interface Dag {
  /** Changes when the environment's graph does. */
  version: string;
  /** The number of tables in the environment, selected or not. */
  total: number;
  /** The least difference in `y` between two nodes of a column. */
  row: number;
  nodes: DagNode[];
}

interface DagNode {
  table: string;
  /** False for a source or a seed. */
  derived: boolean;
  view: boolean;
  /** `table` is then `source/NAME` or `export/NAME`. */
  connector?: true;
  x: number;
  y: number;
  /** Indexes into `nodes`. */
  inputs: number[];
  /** The `y` at which the node's outgoing edges cross the columns after `x`. */
  lane?: number[];
  description?: string;
  owner?: string;
  tags?: string[];
}

/** GET /v1/dag/status?environment= */
interface DagStatus {
  version: string;
  /** Null if no runner has reported. */
  age_ms: number | null;
  error: string | null;
  tables: { table: string; state: string; lag_ms?: number }[];
}

interface DerivedStatus {
  lag_ms: number | null;
  stale?: boolean;
  held_by?: string[];
  stands_for?: string | null;
  waits_for?: string | null;
  version: Int;
  watermark: string | null;
  due: Windows;
  waits: { windows: Windows; why: string }[];
  late_rows: Int;
  running: { run: Int | null; runner: string | null; windows: Windows; reason: string | null; since: string } | null;
  backfill: DerivedBackfill | null;
  failures: { windows: Windows; attempts: number; given_up?: boolean; at: string; error: string }[];
  last_run?: { path: string } | null;
  broken: string | null;
  repair?: string;
  pod?: { state: string; name: string | null; message: string | null; since: string | null };
}

interface DerivedBackfill {
  windows: Int;
  done: Int;
  holds_downstream: boolean;
  since: string;
}

/** GET /v1/derived/{table} */
interface DerivedDefinition {
  description: string | null;
  owner: string | null;
  tags: string[];
  file: string;
  yaml: string;
  source: string;
  strategy: string;
  time_column: string | null;
  unique: string[];
  applied_at: string;
  applied_by: { who: string | null; why: string | null; commit: string | null } | null;
  backfill: DerivedBackfill | null;
  warnings: string[];
}

/** GET /v1/derived/{table}/details?before= */
interface DerivedDetails {
  state: string;
  view: boolean;
  sql_version: number;
  status: DerivedStatus | null;
  status_age_ms: number | null;
  published_at: string | null;
  columns: DerivedColumn[];
  tests: { test: string; result: "passed" | "failed" | "unknown"; error: string | null }[];
  inputs: { table: string; derived: boolean; why: string }[];
  /** The views that are inlined into its SQL. */
  views: string[];
  readers: string[];
  reader_count: number;
  refresh: { mode: string; has_deltas: boolean; rebuild_rows: Int | null; state_bytes: Int; index_bytes: Int };
  settings: {
    window: string | null;
    schedule: string | null;
    next_scheduled_at: string | null;
    freshness_ms: number | null;
    keep_ms: number | null;
    target_lag_ms: number | null;
    min_interval_ms: number | null;
    timeout_ms: number | null;
    retries: number;
    eager: boolean;
    scd2: Scd2Settings | null;
  };
  /** Null for a table without windows. `earlier` is the `before` of the preceding page. */
  timeline: { windows: DerivedWindow[]; earlier: string | null } | null;
}

interface Scd2Settings {
  key: string[];
  updated_at: string | null;
  check: string[] | "all" | null;
  invalidate_deletes: boolean;
}

interface DerivedColumn {
  name: string;
  type: string;
  key: boolean;
  description: string | null;
  tags: string[];
  from: { table: string; column: string; derived: boolean }[];
}

interface DerivedWindow {
  start: string;
  end: string;
  state: string;
}

interface DerivedCost {
  duration_ms?: Int | null;
  cpu_ms?: number | null;
  bytes_read?: Int | null;
  object_requests?: Int | null;
}

/** A row of `system.runs`. GET /v1/derived/{table}/runs gives `{runs}`. */
interface DerivedRun extends DerivedCost {
  run: Int;
  started_at: string;
  status: string;
  reason?: string | null;
  path?: string | null;
  execution?: string | null;
  windows?: Windows | null;
  rows_in?: Int | null;
  rows_out?: Int | null;
  rows_changed?: Int | null;
  estimated_rows?: Int | null;
  rebuild_rows?: Int | null;
  state_rows_changed?: Int | null;
  state_bytes?: Int | null;
  inputs?: string[] | null;
  waited_for?: string[] | null;
  runner?: string | null;
  error?: string | null;
}

/** GET /v1/runs/{run}?table= */
interface DerivedRunDetails {
  run: DerivedRun | null;
  stages: (DerivedCost & { position: number; stage: string; rows: Int | null })[];
}
