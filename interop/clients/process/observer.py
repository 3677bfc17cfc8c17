"""Runs one program as a shell's job, and prints as JSON what a parent can see of its process.

It is written in Python, because Node cannot open a terminal, ignore a signal for a child, or read a descriptor's flags.
It judges nothing, and every wait is for a state. The trial is the JSON in its argument; see host/process-trials.ts.
"""
import binascii, ctypes, fcntl, json, os, resource, select, signal, socket, sys, termios, time

TRIAL = json.loads(sys.argv[1])
KIND = TRIAL["kind"]
# Only a program that does not behave as expected uses this up.
PATIENCE_SECONDS = 90
EXTRA_DESCRIPTOR = 40
PR_SET_PDEATHSIG = 1
PAGE_BYTES = 4096
JOB = ["cat", os.path.abspath("release")]
facts, history = {}, []


def number_of(name):
    return getattr(signal, name) if name.startswith("SIG") else int(name)


def name_of(number):
    return signal.Signals(number).name if number < 32 else str(number)


def read(path):
    try:
        with open(path, errors="replace") as file:
            return file.read()
    except OSError:
        return ""


def status_of(pid):
    return dict(line.partition(":\t")[::2] for line in read(f"/proc/{pid}/status").splitlines())


def signals_in(mask):
    # The C library keeps 32 and 33 for itself.
    return " ".join(name_of(n) for n in range(1, 65) if int(mask, 16) >> (n - 1) & 1 and n not in (32, 33)) or "none"


class Streams:
    """The descriptors that the program inherits. We keep a copy of each, so we see the flags that it sets."""

    def __init__(self):
        self.given, self.readers, self.writers, self.output = {}, {}, {}, {1: b"", 2: b""}
        self.master = self.terminal = None
        self.is_held = KIND == "held"
        for descriptor, kind in [*enumerate(TRIAL["streams"]), (EXTRA_DESCRIPTOR, "pipe")]:
            if descriptor == 2 and TRIAL.get("isMerged"):
                self.given[2] = self.given[1]
            elif kind != "closed":
                self.given[descriptor] = self.open(descriptor, kind)

    def open(self, descriptor, kind):
        if kind == "terminal":
            if self.terminal is None:
                self.master, self.terminal = os.openpty()
                fcntl.ioctl(self.terminal, termios.TIOCSCTTY, 0)
                self.readers[1 if TRIAL["streams"][1] == "terminal" else 2] = self.master
            return self.terminal
        if kind in ("full", "null"):
            return os.open(f"/dev/{kind}", os.O_RDWR)
        if kind == "file":
            return os.open(f"stream{descriptor}", os.O_RDWR | os.O_CREAT | os.O_APPEND)
        if kind == "socket":
            reader, writer = (end.detach() for end in socket.socketpair())
        else:
            reader, writer = os.pipe()
            if descriptor == 1:
                fcntl.fcntl(writer, fcntl.F_SETPIPE_SZ, PAGE_BYTES)
        theirs, ours = (reader, writer) if descriptor == 0 else (writer, reader)
        os.set_blocking(theirs, kind != "non-blocking")
        if kind == "broken":
            os.close(ours)
        elif descriptor in (1, 2):
            self.readers[descriptor] = ours
        else:
            self.writers[descriptor] = ours
        return theirs

    def drain(self, seconds):
        wanted = {end: n for n, end in self.readers.items() if not (n == 1 and self.is_held)}
        ready = select.select(list(wanted), [], [], seconds)[0]
        for end in ready:
            self.output[wanted[end]] += os.read(end, 65536)
        return ready

    def flags(self):
        def describe(end):
            flags = fcntl.fcntl(end, fcntl.F_GETFL)
            return ("non-blocking" if flags & os.O_NONBLOCK else "blocking") + (", append" if flags & os.O_APPEND else "")

        return {descriptor: describe(end) for descriptor, end in self.given.items()}

    def modes(self):
        return termios.tcgetattr(self.terminal)


class Program:
    def __init__(self):
        self.end = None
        self.release = None
        self.pid = os.fork()
        if self.pid == 0:
            try:
                self.execute()
            finally:
                os._exit(126)

    def execute(self):
        ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, signal.SIGKILL)
        os.setpgid(0, 0)
        if streams.terminal is not None and not TRIAL.get("isBackground"):
            os.tcsetpgrp(streams.terminal, os.getpid())
        ignored = [number_of(name) for name in TRIAL.get("ignored", [])]
        for number in signal.valid_signals() - {signal.SIGKILL, signal.SIGSTOP}:
            signal.signal(number, signal.SIG_IGN if number in ignored else signal.SIG_DFL)
        os.umask(TRIAL.get("umask", 0o022))
        resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
        resource.setrlimit(resource.RLIMIT_NOFILE, (512, resource.getrlimit(resource.RLIMIT_NOFILE)[1]))
        for descriptor in (0, 1, 2, EXTRA_DESCRIPTOR):
            if descriptor in streams.given:
                os.dup2(streams.given[descriptor], descriptor)
            else:
                os.close(descriptor)
        os.execvpe(TRIAL["argv"][0], TRIAL["argv"] + (JOB if KIND == "lock" else []), TRIAL["env"])

    def has_ended(self):
        """Also continues a program that has stopped, as `fg` does."""
        if self.end is None:
            pid, status = os.waitpid(self.pid, os.WNOHANG | os.WUNTRACED)
            if pid != 0 and os.WIFSTOPPED(status):
                history.append("stops")
                if streams.master is not None:
                    os.tcsetpgrp(streams.terminal, self.pid)
                os.killpg(self.pid, signal.SIGCONT)
            elif pid != 0:
                is_killed = os.WIFSIGNALED(status)
                self.end = name_of(os.WTERMSIG(status)) if is_killed else f"exit {os.WEXITSTATUS(status)}"
        return self.end is not None

    def until(self, what, test=lambda: False):
        """Returns whether the test was met before the program ended."""
        deadline = time.monotonic() + PATIENCE_SECONDS
        while not self.has_ended():
            if test():
                return True
            if time.monotonic() > deadline:
                history.append(f"never {what}")
                os.kill(self.pid, signal.SIGKILL)
                deadline += PATIENCE_SECONDS
            streams.drain(0.01)
        return False

    def send(self, number):
        def is_settled():
            """The executable keeps SIGUSR1 blocked, so that signal stays pending."""
            status = status_of(self.pid)
            return not (int(status["ShdPnd"], 16) & ~int(status["SigBlk"], 16)) >> (number - 1) & 1

        if not self.has_ended():
            os.kill(self.pid, number)
            self.until("takes the signal", is_settled)

    def is_ready(self):
        if KIND == "member":
            # etcd serves a moment before it handles signals, and it logs this line afterwards.
            is_logged = TRIAL["streams"][2] not in ("pipe", "terminal") or b"init daemon" in b"".join(streams.output.values())
            return is_logged and put("ready")
        if KIND == "watch":
            return b"ready" in streams.output[1]
        if KIND == "held":
            return bool(select.select([streams.readers[1]], [], [], 0)[0])
        if KIND == "lock":
            try:
                self.release = os.open(JOB[1], os.O_WRONLY | os.O_NONBLOCK)
            except OSError:
                return False
            return True
        return False

    def serves(self):
        """A signal's handler may run after the first round trip, in the same turn of an event loop, so there are two."""
        for word in ("first", "second"):
            if not self.until("serves", lambda: put(word)):
                return False
            if KIND == "watch" and 1 in streams.readers:
                if not self.until("prints", lambda: word.encode() in streams.output[1]):
                    return False
        return True

    def finish(self):
        streams.is_held = False
        if KIND == "lock" and self.release is not None:
            os.close(self.release)
        if KIND in ("member", "watch") and self.serves():
            history.append("serves")
            self.send(signal.SIGTERM)
        self.until("ends")


def put(value):
    key, value = (binascii.b2a_base64(text.encode(), newline=False).decode() for text in (TRIAL["key"], value))
    body = json.dumps({"key": key, "value": value})
    try:
        with socket.create_connection(("127.0.0.1", TRIAL["port"]), PATIENCE_SECONDS) as connection:
            head = f"POST /v3/kv/put HTTP/1.1\r\nHost: localhost\r\nContent-Length: {len(body)}\r\n\r\n"
            connection.sendall((head + body).encode())
            # The member may log, or stop, before it responds.
            if not program.until("responds", lambda: select.select([connection], [], [], 0.005)[0]):
                return False
            return b" 200 " in connection.recv(4096)
    except OSError:
        return False


def find_job():
    wanted = "".join(f"{word}\0" for word in JOB)
    return next((pid for pid in os.listdir("/proc") if pid.isdigit() and read(f"/proc/{pid}/cmdline") == wanted), None)


def observe_job():
    pid = find_job()
    status = status_of(pid)
    facts["job's ignored signals"] = signals_in(status["SigIgn"])
    facts["job's blocked signals"] = signals_in(status["SigBlk"])
    facts["job's umask"] = status["Umask"]
    facts["job's process group"] = "the program's" if os.getpgid(int(pid)) == program.pid else "another"
    limit = next(line for line in read(f"/proc/{pid}/limits").splitlines() if "open files" in line).split()[3]
    facts["job's limit of open files"] = "inherited" if limit == "512" else "raised"
    for descriptor in (0, 1, 2, EXTRA_DESCRIPTOR):
        path, given = f"/proc/{pid}/fd/{descriptor}", streams.given.get(descriptor)
        target = os.readlink(path) if os.path.lexists(path) else "closed"
        is_inherited = given is not None and target == os.readlink(f"/proc/self/fd/{given}")
        facts[f"job's descriptor {descriptor}"] = "inherited" if is_inherited else target.partition(":")[0]
    found = dict(entry.partition("=")[::2] for entry in read(f"/proc/{pid}/environ").split("\0") if entry)
    for name in {*found, *TRIAL["env"]}:
        if found.get(name) != TRIAL["env"].get(name):
            change = "lost" if name not in found else "changed" if name in TRIAL["env"] else "added"
            facts[f"job's variable {name}"] = change


def act(step):
    if step == "close the terminal":
        del streams.readers[1]
        os.close(streams.master)
        streams.master = None
    elif step == "close the pipe":
        os.close(streams.readers.pop(1))
        if KIND == "watch":
            put("unread")
    elif step == "change the modes":
        modes = streams.modes()
        modes[3] ^= termios.ECHO | termios.ICANON
        termios.tcsetattr(streams.terminal, termios.TCSANOW, modes)
        return streams.modes()
    elif step.startswith("^"):
        os.write(streams.master, bytes([ord(step[1]) - 64]))
    else:
        program.send(number_of(step))


def observe():
    modes = streams.modes() if streams.master is not None else None
    if KIND == "watch":
        put("ready")
    if program.until("is ready", program.is_ready):
        facts.update({f"descriptor {n} during the run": flags for n, flags in streams.flags().items()})
        if modes is not None:
            facts["terminal's modes during the run"] = "kept" if streams.modes() == modes else "changed"
        if KIND == "lock" and TRIAL.get("inspectsJob"):
            observe_job()
        for step in TRIAL.get("steps", []):
            modes = act(step) or modes
        if TRIAL.get("awaits") == "end":
            program.until("ends")
        if TRIAL.get("awaits") == "stop":
            program.until("stops", lambda: "stops" in history)
        program.finish()
    while streams.drain(0):
        pass
    facts["status"] = ", ".join([*history, program.end])
    facts.update({f"descriptor {n} afterwards": flags for n, flags in streams.flags().items()})
    if streams.master is not None:
        facts["terminal's modes afterwards"] = "kept" if streams.modes() == modes else "changed"
    if KIND == "short":
        facts.update({f"output on {n}": "some" if streams.output[n] else "none" for n in streams.readers})
    for path in TRIAL.get("files", []):
        facts[f"mode of {path}"] = oct(os.stat(path).st_mode & 0o777) if os.path.exists(path) else "missing"


# As the leader of a session we can own a terminal, and the program's group is no orphan, which could not be stopped.
os.setsid()
for each in (signal.SIGHUP, signal.SIGTTOU):
    signal.signal(each, signal.SIG_IGN)
os.mkfifo(JOB[1])
streams = Streams()
program = Program()
try:
    observe()
finally:
    try:
        os.killpg(program.pid, signal.SIGKILL)
    except ProcessLookupError:
        pass
print(json.dumps(facts))
