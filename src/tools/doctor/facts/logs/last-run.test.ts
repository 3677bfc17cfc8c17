// Goal: the end of a unit's last run is read correctly, whatever came before it. The lines are those of real journals.
import assert from "node:assert/strict";
import { test } from "node:test";
import { currentRun, exitOfUnit, fatalIn, lastErrorIn, linesOf } from "./last-run.ts";

const at = "2026-03-01T09:30:00+0000 cp1";
const systemd = (text: string): string => `${at} systemd[1]: ${text}`;
const k3s = (text: string): string => `${at} k3s[167]: ${text}`;
const STOP = [
  systemd("Stopping k3s.service - Lightweight Kubernetes..."),
  systemd("k3s.service: Deactivated successfully."),
];

const RUNS: readonly [what: string, lines: string[], kind: string, quote: RegExp][] = [
  ["a stop", [], "stopped", /^Stopping/],
  [
    "a fatal error",
    [
      k3s('time="2026-03-01T09:30:00Z" level=fatal msg="database disk image is malformed"'),
      systemd("k3s.service: Main process exited, code=exited, status=1/FAILURE"),
      systemd("k3s.service: Failed with result 'exit-code'."),
    ],
    "error",
    /^database disk image is malformed$/,
  ],
  [
    "an error with exit code 0",
    [k3s("Error: loading audit policy file"), systemd("k3s.service: Failed with result 'protocol'.")],
    "error",
    /loading audit policy file/,
  ],
  [
    "a missing environment file",
    [
      systemd("k3s.service: Failed to load environment files: No such file or directory"),
      systemd("k3s.service: Failed to run 'start' task: No such file or directory"),
      systemd("k3s.service: Failed with result 'resources'."),
    ],
    "not-started",
    /environment files/,
  ],
  [
    "an error before its shutdown messages",
    [
      k3s('E0301 09:30:00.000000 167 controllermanager.go:368] "leaderelection lost"'),
      k3s('I0301 09:30:00.000000 167 certificate_controller.go:130] "Shutting down certificate controller"'),
      systemd("k3s.service: Main process exited, code=exited, status=1/FAILURE"),
    ],
    "error",
    /leaderelection lost/,
  ],
  ["a SIGKILL", [systemd("k3s.service: Main process exited, code=killed, status=9/KILL")], "killed", /KILL/],
];

for (const [what, lines, kind, quote] of RUNS)
  test(`the last run of a unit has ended with ${what}`, () => {
    const exit = exitOfUnit(linesOf([k3s("Error: an old one"), ...STOP, ...lines]));
    assert.equal(exit?.kind, kind);
    assert.match(exit.text, quote);
  });

test("one error of k3s outranks the warnings of its components, and those of its previous run", () => {
  const noise = k3s("W0301 09:30:00.000000 167 logging.go:55] failed to connect to kine.sock");
  const error = (text: string): string => k3s(`time="2026-03-01T09:30:00Z" level=error msg="${text}"`);
  const lines = [
    error("old"),
    error("old"),
    ...STOP,
    systemd("Starting k3s.service"),
    error("malformed"),
    noise,
    noise,
  ];
  assert.equal(lastErrorIn(currentRun(linesOf(lines)), 0)?.text, "malformed");
  const info = k3s(
    'time="2026-03-01T09:30:00Z" level=info msg="Failed to test etcd connection: not a member"',
  );
  assert.match(lastErrorIn(linesOf([...lines, info, info, info]), 0)!.text, /not a member/);
});

test("the error just before a fatal one is kept", () => {
  const lines = [
    'E0301 09:30:00.000000 171 bootstrap.go:266] "Unhandled Error" err="the client certificate is expired"',
    'E0301 09:30:00.000000 171 run.go:72] "command failed" err="unable to load bootstrap kubeconfig"',
  ];
  assert.match(fatalIn(linesOf(lines))?.after ?? "", /certificate is expired/);
});
