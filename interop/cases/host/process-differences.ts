// The known differences between our programs' processes and etcd's. Each belongs to a row of docs/differences.md, and
// must occur in every trial that it selects.

export interface Difference {
  /** The beginning of its row in the table "The process". */
  readonly row: string;
  /** Set if only the executable differs. */
  readonly isOfExecutable?: boolean;
  /** Selects trials by their names. */
  readonly trials: RegExp;
  /** The facts that differ, with Cairn's values. `{signal}` stands for the last word of the trial's name. */
  readonly ours: Readonly<Record<string, string>>;
}

export const DIFFERENCES: readonly Difference[] = [
  {
    row: "The signals of a crash",
    trials: /: (ignored )?SIG(ILL|TRAP|ABRT|BUS|FPE|SEGV|STKFLT|SYS)$/,
    ours: { status: "{signal}" },
  },
  {
    row: "`SIGALRM`",
    trials: /: (ignored )?SIG(ALRM|VTALRM|PROF|XCPU|IO|PWR)$|: 40$/,
    ours: { status: "{signal}" },
  },
  { row: "`SIGALRM`", trials: /^(?!etcd:).*: (ignored )?SIGUSR2$/, ours: { status: "{signal}" } },
  {
    row: "`SIGTSTP`",
    trials: /^(etcd|watch): ignored SIGT(STP|TIN|TOU)$/,
    ours: { status: "stops, serves, SIGTERM" },
  },
  {
    row: "`SIGTSTP`",
    trials: /^(lock|long .*): ignored SIGT(STP|TIN|TOU)$/,
    ours: { status: "stops, exit 0" },
  },
  {
    row: "The executable cannot see",
    isOfExecutable: true,
    trials: /^(etcd|watch): SIGHUP$/,
    ours: { status: "serves, SIGTERM" },
  },
  {
    row: "The executable cannot see",
    isOfExecutable: true,
    trials: /^(lock|long .*): SIGHUP$/,
    ours: { status: "exit 0" },
  },
  {
    row: "The executable cannot see",
    isOfExecutable: true,
    trials: /^lock: pipes$/,
    ours: { "job's ignored signals": "SIGHUP" },
  },
  {
    row: "The executable cannot see",
    isOfExecutable: true,
    trials: /^(watch|long .*): ignored SIGINT$/,
    ours: { status: "SIGINT" },
  },
  {
    row: "`etcd` does not end by `SIGPIPE`",
    trials: /^etcd: broken stderr$/,
    ours: { status: "serves, SIGTERM" },
  },
  {
    row: "`etcd` does not end by `SIGPIPE`",
    trials: /^etcd --version: broken stdout$/,
    ours: { status: "exit 0" },
  },
  {
    row: "`etcd` does not end by `SIGPIPE`",
    trials: /^etcd with a wrong flag: broken stderr$/,
    ours: { status: "exit 2" },
  },
  { row: "If its output cannot be written", trials: /^get: full stdout$/, ours: { status: "exit 1" } },
  {
    row: "If its output cannot be written",
    trials: /^snapshot status: full stdout$/,
    ours: { status: "exit 2", "output on 2": "some" },
  },
  {
    row: "If its output cannot be written",
    trials: /^failed (get|etcdutl): full stderr$/,
    ours: { status: "exit 2" },
  },
  {
    row: "The command of `etcdctl lock`",
    trials: /^lock: (pipes|terminal|inherited state)$/,
    ours: { "job's limit of open files": "raised" },
  },
  {
    row: "The command of `etcdctl lock`",
    trials: /^lock: non-blocking stdout$/,
    ours: { "descriptor 1 during the run": "blocking" },
  },
  {
    row: "The command of `etcdctl lock`",
    trials: /^lock: non-blocking stderr$/,
    ours: { "descriptor 2 during the run": "blocking" },
  },
];
