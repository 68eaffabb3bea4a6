// The REST responses about sources and exports that the console reads.

/** GET /v1/connectors */
interface Connectors {
  connectors: Connector[];
}

/** GET /v1/connectors/{kind}/{name} */
interface Connector {
  kind: "source" | "export";
  name: string;
  state: string;
  url: string | null;
  tables: { table: string; remote: string }[];
  worker: string | null;
  lag_ms: number | null;
  complete_until: string | null;
  position: string | null;
  /** The progress of a snapshot. */
  detail: string | null;
  error: string | null;
  failing_ms: number | null;
  warnings: string[];
  rows: Int;
  dead_letters: Int;
  snapshots: Int;
  failures: Int;
  /** Only a source has them. */
  table_states?: SourceTable[];
  retained_log?: { bytes: Int; warning_bytes: Int; max_bytes: Int | null; releases: Int };
}

interface SourceTable {
  table: string;
  state: "following" | "copying" | "failing" | "stopped";
  lag_ms: number | null;
  error: string | null;
  null_values: Int;
}
