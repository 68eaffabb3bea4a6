// Table specs, snapshots and rows, as the REST API returns them.

type GcRule =
  "keep_all" | { max_versions?: number; max_age_seconds?: Int; max_age_micros?: Int; union?: GcRule[]; intersection?: GcRule[] };

interface TableSpec {
  description: string | null;
  /** One name with its type and modifiers, such as `{at: "timestamp desc"}`. */
  key: Record<string, string>[];
  columns: { name: string; type: string; family: string }[];
  notes?: Record<string, { description?: string | null; tags?: string[] }>;
  families: Record<string, { gc: GcRule | null; hidden: boolean; value_type?: string }>;
  time_column: string | null;
  undeclared: string | null;
  lateness: string | null;
  append_only: boolean;
  compaction?: string;
  origin?: "sql" | { project: string };
  constraints?: Record<string, { not_null?: boolean; default?: string; generated?: string; max_length?: number }>;
  history?: string;
  bigtable?: string;
  metrics?: MetricsSpec;
  change_stream?: { retention: string };
  read_replicas?: number;
  subject?: { column: string; kind: string; opt_out?: string | null };
}

/** GET /v1/tables/{table}/indexes */
interface IndexInfo {
  name: string;
  columns: string[];
  automatic: boolean;
  state: "building" | "ready" | "failed";
  rebuilding: boolean;
  used_by: string[];
  entries: Int | null;
  bytes: Int | null;
  error: string | null;
}

/** GET /v1/tables/{table} */
interface TableInfo {
  name: string;
  kind: "raw" | "derived" | "system";
  protected: boolean;
  ingesting: boolean;
  watermark: string | null;
  grace_until?: string;
  /** The earliest time that can be read. Absent without `history`. */
  history_from?: string;
  spec: TableSpec;
}

interface SnapshotStatus {
  id: Int;
  table: string;
  name: string;
  state: string;
  why: string;
  bytes: Int;
  begun_at: string;
  expires_at: string | null;
}

interface ScheduleStatus {
  table: string;
  every_seconds: number;
  keep: number;
}

/** GET /v1/admin/snapshots */
interface Snapshots {
  snapshots: SnapshotStatus[];
  schedules: ScheduleStatus[];
}

/** GET /v1/tables/{table}/rows */
interface RowPage {
  rows: Record<string, Json>[];
  next_page_token?: string | null;
}

/** POST /v1/sql */
interface SqlResult {
  columns: { name: string; type: string }[];
  rows: Json[][];
  /** The command tag of DML or DDL. */
  command?: string;
  notices?: string[];
  elapsed_ms?: number | import("../assets/lib/json.js").Numeral;
}
