// The SQL that checks, after each commit, that the synchronous standbys have it (decision 173). A commit that returns
// proves nothing: it waits only once the checkpointer has read synchronous_standby_names, which can be minutes after
// sessions show the setting. The check keeps no state, because a pooler can switch servers at any time.
import { UNPROVEN } from "./durability.ts";
import { NOT_REPLICATED } from "./failure.ts";

/** Below the driver's deadline, so that the error names the cause. */
const WAIT_SECONDS = 4;
/** After a start or a reload, commits are most likely not to wait. */
const RELOAD_SECONDS = 60;
const POLL_SECONDS_MAX = 0.05;

/**
 * The WAL senders. PostgreSQL lets any of them confirm a commit, but only a physical standby can be promoted. A logical
 * sender is connected to a database. An archiver replays nothing, but a role without pg_read_all_stats, to which `state`
 * is NULL, can recognize it only by its name.
 */
const SENDERS = `(
        SELECT sender.*, application_name, datid IS NULL AND CASE WHEN sender.state IS NOT NULL THEN replay_lsn IS NOT NULL
          ELSE application_name NOT IN ('pg_basebackup', 'pg_receivewal', 'barman_receive_wal', 'barman_streaming_backup')
          END AS is_standby
        FROM pg_stat_get_wal_senders() sender CROSS JOIN pg_stat_get_activity(sender.pid) activity
      ) senders`;
export const STANDBYS: string = `${SENDERS} WHERE is_standby`;

/** The names in a value of synchronous_standby_names, given as an SQL expression in lower case. */
const namesIn = (setting: string): string => String.raw`ARRAY(
          SELECT coalesce(replace(word[1], '""', '"'), word[2])
          FROM regexp_matches(${setting}, '"((?:[^"]|"")*)"|([^\s,()]+)', 'g') word)`;
const NAMES = namesIn("lower(current_setting('synchronous_standby_names'))");

export const SEES_POSITIONS = "pg_has_role('pg_read_all_stats', 'USAGE')";

/**
 * Whether the proof holds for a role that does not see the positions. Such a role takes any archiver for a standby, so
 * the setting must name the standbys. It sees how far they are only through their replication slots.
 */
export const SLOTS_SUFFICE: string = `'*' <> ALL (${NAMES}) AND NOT EXISTS (
  SELECT FROM ${STANDBYS} AND lower(application_name) = ANY (${NAMES})
    AND pid NOT IN (SELECT active_pid FROM pg_replication_slots WHERE active))`;

/**
 * The commit record ends between `before_commit` and the flush position after the commit, and PostgreSQL does not tell
 * where. On a busy server, waiting for the latter costs a second round trip to the standby. It is skipped if the
 * standby is beyond `before_commit` at the first look, as it always is after a commit that has waited.
 *
 * If another kind of sender can confirm commits, the wait proves nothing, and `sync_state` may not show which standby to
 * promote. Every connected standby that the setting matches must then show the later position.
 */
export function standbyProofSql(s: string): string {
  return String.raw`CREATE OR REPLACE PROCEDURE ${s}.await_standby(before_commit pg_lsn)
LANGUAGE plpgsql SET jit = off AS $$
DECLARE
  after_commit pg_lsn := pg_current_wal_flush_lsn();
  names text := lower(current_setting('synchronous_standby_names'));
  needed integer := 1;
  is_exact boolean := pg_conf_load_time() > clock_timestamp() - interval '${RELOAD_SECONDS} s';
  pause float := 0.001;
  has_other_sender boolean;
  positions pg_lsn[];
  -- The bytes by which the slowest standby is beyond after_commit; NULL if there are too few standbys.
  least_lead numeric;
BEGIN
  IF strpos(names, '(') > 0 THEN needed := coalesce(substring(names FROM '^[a-z\s]*(\d+)\s*\(')::integer, 1); END IF;
  LOOP
    IF pg_has_role('pg_read_all_stats', 'USAGE') THEN
      SELECT bool_or(NOT is_standby AND sync_state <> 'potential'),
          array_agg(flush_lsn ORDER BY flush_lsn DESC) FILTER (WHERE is_standby AND sync_state <> 'potential'),
          CASE WHEN count(*) FILTER (WHERE is_standby) >= needed THEN min(flush_lsn - after_commit) FILTER (WHERE is_standby) END
        INTO has_other_sender, positions, least_lead FROM ${SENDERS}
        WHERE sync_state <> 'async' AND flush_lsn IS NOT NULL AND state <> 'catchup';
    ELSE
      -- Other roles see only names and slots. A standby without a slot counts if it is connected, unless another sender
      -- may have confirmed in its place. A base backup reports its position only once per WAL file.
      SELECT bool_or(NOT is_standby AND application_name <> 'pg_basebackup'),
          array_agg(reached ORDER BY reached DESC NULLS LAST) FILTER (WHERE is_standby),
          CASE WHEN count(*) FILTER (WHERE is_standby) >= needed
            THEN min(coalesce(restart_lsn - after_commit, -1)) FILTER (WHERE is_standby) END
        INTO has_other_sender, positions, least_lead FROM ${SENDERS}
          LEFT JOIN pg_get_replication_slots() ON active_pid = pid
          CROSS JOIN LATERAL (SELECT CASE WHEN active THEN restart_lsn ELSE after_commit END AS reached) slot
        WHERE ARRAY['*', lower(application_name)] && ${namesIn("names")};
    END IF;
    EXIT WHEN CASE WHEN has_other_sender THEN least_lead >= 0
      ELSE positions[needed] >= after_commit OR positions[needed] > before_commit AND NOT is_exact END;
    IF clock_timestamp() > statement_timestamp() + interval '${WAIT_SECONDS} s'
      OR NOT EXISTS (SELECT FROM ${STANDBYS}) THEN
      RAISE '${UNPROVEN}' USING ERRCODE = '${NOT_REPLICATED}';
    END IF;
    PERFORM pg_sleep(pause), pg_stat_clear_snapshot();
    pause := least(pause * 1.2, ${POLL_SECONDS_MAX});
    is_exact := true;
  END LOOP;
END $$;`;
}
