// Leases, users and roles.
import { useContext, useState } from "preact/hooks";
import { type Access, PAGE_ROWS } from "./api.ts";
import { Scope, useResponse } from "./calls.ts";
import { count, counted, duration, rangeText } from "./format.ts";
import { Bar, Button, Card, Icon, Pager, Pending } from "./parts.tsx";
import { keyLink, link, parentOf } from "./route.ts";

function usePaged<N extends "leases" | "access">(name: N) {
  const [offset, setOffset] = useState(0);
  const fetched = useResponse(name, { offset }, name === "leases");
  const total = fetched.response?.total ?? 0;
  const end = Math.min(total, offset + PAGE_ROWS);
  // The list has shrunk below this page.
  if (fetched.response && offset > 0 && offset >= total)
    setOffset(PAGE_ROWS * Math.floor(Math.max(0, total - 1) / PAGE_ROWS));
  const pager = offset < total && (
    <Pager
      note={`${count(offset + 1)} to ${count(end)} of ${count(total)}`}
      back={offset > 0 && (() => setOffset(offset - PAGE_ROWS))}
      forward={end < total && (() => setOffset(end))}
    />
  );
  return { fetched, response: fetched.response, pager };
}

export function LeasesView() {
  const { fetched, response, pager } = usePaged("leases");
  const [chosen, choose] = useState("");
  return (
    <div class="split usage">
      <Card title="Leases" note={count(response?.total)}>
        <Pending of={fetched} />
        {response?.total === 0 && <p class="empty">There are no leases.</p>}
        <div class="rows">
          {response?.leases.map(({ id, ttl, grantedTtl }) => (
            <button
              type="button"
              class="row share"
              key={id}
              aria-current={id === chosen}
              onClick={() => choose(id)}
            >
              <code class="name">{id}</code>
              <span class="quiet">
                {ttl < 0 ? "expired" : `${duration(ttl)} left of ${duration(grantedTtl)}`}
              </span>
              <Bar share={ttl / grantedTtl} />
            </button>
          ))}
        </div>
        {pager}
      </Card>
      {chosen ? <LeaseKeys id={chosen} /> : <p class="card empty">Choose a lease to see its keys.</p>}
    </div>
  );
}

function LeaseKeys({ id }: { id: string }) {
  const fetched = useResponse("lease", { id }, true);
  const { keys = [], total = 0, ttl = 0 } = fetched.response ?? {};
  return (
    <Card
      title={`Lease ${id}`}
      note={
        fetched.response &&
        ttl >= 0 &&
        `${keys.length < total ? `${keys.length} of ` : ""}${counted(total, "key")}`
      }
    >
      <Pending of={fetched} />
      {ttl < 0 && <p class="empty">This lease has expired or was revoked, and its keys were deleted.</p>}
      {keys.map((key) => (
        <a class="row" key={key} href={keyLink(key)}>
          <Icon name="file" />
          <code class="name">{key}</code>
        </a>
      ))}
    </Card>
  );
}

export function AccessView() {
  const { fetched, response, pager } = usePaged("access");
  const { needsLogin } = useContext(Scope);
  if (response === undefined) return <Pending of={fetched} />;
  const { enabled, complete, users, roles } = response;
  return (
    <div class="stack">
      {!enabled && (
        <p class="notice warning">
          Authentication is disabled: every client that can connect may read and change all keys.
        </p>
      )}
      <div class="split">
        <Card title="Users" note={!complete && <Button press={needsLogin}>Sign in as another user</Button>}>
          {users.length === 0 && (
            <p class="empty">
              No users. Add one with <code>etcdctl user add</code>.
            </p>
          )}
          {users.map(({ name, roles }) => (
            <div class="row share" key={name}>
              <b class="name">{name}</b>
              {roles.map((role) => (
                <span class="pill" key={role}>
                  {role}
                </span>
              ))}
            </div>
          ))}
        </Card>
        <Card title="Roles">
          {roles.length === 0 && (
            <p class="empty">
              No roles. Add one with <code>etcdctl role add</code>.
            </p>
          )}
          {roles.map((role) => (
            <Role key={role.name} {...role} view="keys" />
          ))}
        </Card>
      </div>
      {pager}
    </div>
  );
}

function Role({ name, permissions, view }: Access["roles"][number] & { view: string }) {
  if (permissions.length === 0)
    return (
      <div class="row">
        <b class="role">{name}</b>
        <span class="quiet">no permissions</span>
      </div>
    );
  return (
    <>
      {permissions.map(({ type, key, end, isPrefix }, at) => (
        <a
          class="row"
          key={`${key} ${end}`}
          href={
            end === ""
              ? keyLink(key)
              : link(isPrefix ? { view, prefix: key } : { view, ...rangeRoute(key, end) })
          }
        >
          <b class="role">{at === 0 && name}</b>
          <code class="name">{isPrefix ? `${key}*` : end ? rangeText(key, end) : key}</code>
          <span class={type === "read" ? "pill" : "pill warning"}>{type}</span>
        </a>
      ))}
    </>
  );
}

/** Opens the deepest folder that contains the whole range. */
function rangeRoute(start: string, end: string) {
  let prefix = parentOf(`${start}.`);
  while (!end.startsWith(prefix)) prefix = parentOf(prefix);
  return { prefix, start, end };
}

/** etcd rejects a whole range if any part is forbidden, so a restricted user needs links to the permitted ranges. */
export function Permitted({ view }: { view: string }) {
  const { response } = useResponse("access", {});
  return (
    <>
      <p class="notice warning">
        You do not have permission to read all keys here. Go to the keys that your roles allow.
      </p>
      {response?.roles.map((role) => (
        <Role key={role.name} {...role} view={view} />
      ))}
    </>
  );
}
