// The page's frame. Its contents are rebuilt when the cluster or user changes, so that no earlier data remains.
import { render } from "preact";
import { useContext, useLayoutEffect, useState } from "preact/hooks";
import { type Problem, Scope, sessionKey, useCall, useResponse } from "./calls.ts";
import { hasDrafts, setDraftsUser } from "./drafts.ts";
import { AccessView, LeasesView } from "./inventory.tsx";
import { onKey, SHORTCUTS } from "./keyboard.ts";
import { KeysView } from "./keys.tsx";
import { OverviewView } from "./overview.tsx";
import { Button, Dialog, Form, Icon, Notice, Pending } from "./parts.tsx";
import { go, here, link, type Route } from "./route.ts";
import { UsageView } from "./usage.tsx";

const VIEWS = [
  { view: "overview", title: "Overview", View: OverviewView },
  { view: "keys", title: "Keys", View: KeysView },
  { view: "usage", title: "Usage", View: UsageView },
  { view: "leases", title: "Leases", View: LeasesView },
  { view: "access", title: "Access", View: AccessView },
] as const;

function App({ route }: { route: Route }) {
  const setup = useResponse("setup", {});
  const [loginFor, setLoginFor] = useState<string>();
  if (setup.response === undefined)
    return (
      <main>
        <Pending of={setup} />
      </main>
    );
  const { clusters, writable, forbidsSecrets } = setup.response;
  const cluster = route.cluster ?? clusters[0]!;
  const { view, title, View } = VIEWS.find((each) => each.view === route.view) ?? VIEWS[0];
  const needsLogin = (): void => {
    sessionStorage.removeItem(sessionKey(cluster));
    setLoginFor(cluster);
  };
  document.title = `${title} · ${cluster} · Cairn`;
  return (
    <Scope.Provider value={{ cluster, writable, forbidsSecrets, needsLogin }}>
      <Header clusters={clusters} current={view} />
      <main key={cluster}>
        {loginFor === cluster ? <Login done={() => setLoginFor(undefined)} /> : <View route={route} />}
      </main>
    </Scope.Provider>
  );
}

function Header({ clusters, current }: { clusters: string[]; current: string }) {
  const { cluster, writable, needsLogin } = useContext(Scope);
  const call = useCall();
  const signOut = async (): Promise<void> => {
    if (hasDrafts(cluster) && !confirm("Signing out discards your drafts. Sign out?")) return;
    setDraftsUser(cluster, "");
    await call("logout", {}).then(needsLogin, needsLogin);
  };
  return (
    <header class="top">
      <a class="brand" href={link({})}>
        <img src="icon.svg" alt="Overview" />
        <span>Cairn</span>
      </a>
      {clusters.length === 1 && cluster === clusters[0] ? (
        <span class="cluster">{cluster}</span>
      ) : (
        <select
          aria-label="Cluster"
          aria-keyshortcuts="g"
          value={cluster}
          onChange={(event) => go({ cluster: event.currentTarget.value })}
        >
          {clusters.map((name) => (
            <option key={name}>{name}</option>
          ))}
        </select>
      )}
      <nav aria-label="Views">
        {VIEWS.map(({ view, title }, at) => (
          <a key={view} href={link({ view })} aria-current={view === current} aria-keyshortcuts={`${at + 1}`}>
            <Icon name={view} />
            {title}
          </a>
        ))}
      </nav>
      <span class={`pill mode ${writable ? "warning" : ""}`}>
        {writable ? "Writes allowed" : "Read-only"}
      </span>
      {sessionStorage.getItem(sessionKey(cluster)) && (
        <Button kind="plain" press={signOut}>
          Sign out
        </Button>
      )}
      <Button kind="plain" shortcut="t" label="Switch between dark and light mode" press={switchTheme}>
        <Icon name="theme" />
      </Button>
      <Help />
    </header>
  );
}

function Help() {
  const [isOpen, setOpen] = useState(false);
  return (
    <>
      <Button kind="plain wide-only" shortcut="?" label="Keyboard shortcuts" press={() => setOpen(true)}>
        <kbd>?</kbd>
      </Button>
      {isOpen && (
        <Dialog title="Keyboard" close={() => setOpen(false)}>
          <div class="shortcuts">
            {SHORTCUTS.map(([keys, action]) => (
              <p key={keys}>
                {action}
                <kbd>{keys}</kbd>
              </p>
            ))}
          </div>
          <footer class="line">
            <Button press={() => setOpen(false)}>Close</Button>
          </footer>
        </Dialog>
      )}
    </>
  );
}

function Login({ done }: { done(): void }) {
  const { cluster } = useContext(Scope);
  const call = useCall();
  const [problem, setProblem] = useState<Problem>();
  useLayoutEffect(() => document.querySelector("input")?.focus(), []);
  const submit = (fields: Record<string, string>) =>
    call("login", fields).then(({ session }) => {
      sessionStorage.setItem(sessionKey(cluster), session);
      setDraftsUser(cluster, fields["user"]!);
      done();
    }, setProblem);
  return (
    <Form kind="card login" submit={submit}>
      <h1>Sign in to {cluster}</h1>
      <p class="quiet">Sign in as a user of this cluster. You will see what that user's roles allow.</p>
      {hasDrafts(cluster) && (
        <p class="notice warning">Your draft is kept if you sign in as the same user.</p>
      )}
      <label>
        User
        <input name="user" autocomplete="username" autocapitalize="none" required />
      </label>
      <label>
        Password
        <input name="password" type="password" autocomplete="current-password" required />
      </label>
      <Notice problem={problem} />
      <button type="submit" class="primary">
        Sign in
      </button>
      {problem?.kind === "unavailable" && (
        <Button
          press={() => {
            go({ cluster, view: "overview" });
            done();
          }}
        >
          Show what needs no login
        </Button>
      )}
    </Form>
  );
}

const prefersDark = matchMedia("(prefers-color-scheme: dark)");
const theme = (): string => localStorage.getItem("theme") ?? (prefersDark.matches ? "dark" : "light");

function switchTheme(): void {
  localStorage.setItem("theme", theme() === "dark" ? "light" : "dark");
  show();
}

function show(): void {
  const { token, ...route } = here();
  if (token !== undefined) {
    // The token is removed from the URL, so that a copied link does not leak it.
    sessionStorage.setItem("token", token);
    history.replaceState(null, "", link(route));
  }
  document.documentElement.dataset["theme"] = theme();
  render(<App key={sessionStorage.getItem("token")} route={route} />, document.getElementById("app")!);
}

document.getElementById("app")!.replaceChildren();
addEventListener("hashchange", show);
addEventListener("beforeunload", (event) => hasDrafts() && event.preventDefault());
addEventListener("keydown", onKey);
prefersDark.addEventListener("change", show);
show();
