// The values of --journal-durability, and the errors for a database that is less durable than required.

export const DURABILITIES = ["standby", "storage", "single-copy"] as const;
export type Durability = (typeof DURABILITIES)[number];

export const NO_FSYNC: string =
  "fsync is off, so a power failure loses acknowledged writes: set fsync = on, or set --journal-durability to " +
  "storage if the service makes commits durable without it";
export const NO_STANDBY: string =
  "synchronous_standby_names is empty, so a failover loses acknowledged writes: name a standby there, or set " +
  "--journal-durability to storage if the storage replicates, or to single-copy if one copy is enough";
export const unseenStandbys = (role: string): string =>
  "this role cannot see whether a standby has each commit, so a failover could lose acknowledged writes: run " +
  `GRANT pg_read_all_stats TO ${role}; or list the standbys by name in synchronous_standby_names, and give each a ` +
  "replication slot; or accept that risk with --journal-durability single-copy";
export const UNPROVEN: string =
  "the standbys in synchronous_standby_names have not confirmed a commit, so it is not acknowledged: " +
  "check that pg_stat_replication lists them as streaming, and that the setting matches only physical standbys, " +
  "because a logical subscriber or a WAL archiver cannot be promoted";
export const COMMIT_TIMED_OUT: string =
  "a commit waits like this while a standby in synchronous_standby_names is missing: " +
  'run "cairn journal status" to see the standbys';
export const NO_KEY: string =
  "has no valid primary key, so two leaders could both write. If a restore was interrupted, rows may be missing too: " +
  'drop the schema and restore it again. Otherwise add the key that "cairn journal schema" shows';
export const UNLOGGED = "is UNLOGGED, so a crash empties it: run ALTER TABLE with SET LOGGED";
