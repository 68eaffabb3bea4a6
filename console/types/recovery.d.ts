// Cluster backups and dropped tables, as the REST API returns them.

/** Both ends are included. */
interface TimeSpan {
  from: string;
  to: string;
}

interface BackupSchedule {
  location: string;
  every_seconds: number;
  keep_seconds: number;
  bytes_per_second: Int;
  point_in_time: boolean;
  continuous: boolean;
  paused: boolean;
  /** Whether the masters' settings define it, so that no request can change it. */
  from_settings: boolean;
}

interface ClusterBackup {
  id: string;
  location: string;
  taken_at: string;
  expires_at: string | null;
  bytes: Int;
  copied_bytes: Int;
  restorable: TimeSpan[];
  verified_at: string | null;
  damage: string | null;
}

/** GET /v1/admin/backups */
interface ClusterBackups {
  schedule: BackupSchedule | null;
  repositories: { location: string; ledger_error: string | null; expiry_error: string | null; archive_error: string | null }[];
  /** Newest first. */
  backups: ClusterBackup[];
  /** The ranges of all backups, merged, oldest first. */
  restorable: TimeSpan[];
  last_failure: { at: string; error: string } | null;
  restored: { at: string; paused: boolean } | null;
}

/** GET /v1/admin/dropped-tables, in `tables` */
interface DroppedTable {
  id: Int;
  name: string;
  dropped_at: string;
  expires_at: string;
  tablets: number;
}
