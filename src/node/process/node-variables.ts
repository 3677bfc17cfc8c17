// A host sets these variables for its Node applications. They mean nothing to etcd, so the executable hides them from
// itself, its threads and its helpers. A command that the user asks it to run must still get them.

const NODE_VARIABLES = [
  "NODE_OPTIONS",
  "NODE_EXTRA_CA_CERTS",
  "NODE_TLS_REJECT_UNAUTHORIZED",
  "NODE_USE_ENV_PROXY",
  "UV_THREADPOOL_SIZE",
];

/** The launcher and the programs are separate bundles, so they cannot share a variable of this module. */
const HIDDEN = Symbol.for("cairn.hiddenVariables");

/** Must be called before the first thread starts, because each thread reads the variables again. */
export function hideNodeVariables(): void {
  const given = NODE_VARIABLES.filter((name) => name in process.env);
  Reflect.set(globalThis, HIDDEN, Object.fromEntries(given.map((name) => [name, process.env[name]])));
  for (const name of given) delete process.env[name];
}

/**
 * The shell line in bin/ removes these variables before Node reads them. It saves each under another name, with "=" before
 * the value if the variable was set.
 */
export function hideSavedVariables(): void {
  const hidden = { ...Reflect.get(globalThis, HIDDEN) };
  for (const name of ["NODE_EXTRA_CA_CERTS", "NODE_TLS_REJECT_UNAUTHORIZED"]) {
    const saved = process.env[`CAIRN_SAVED_${name}`];
    delete process.env[`CAIRN_SAVED_${name}`];
    if (saved) hidden[name] = saved.slice(1);
  }
  Reflect.set(globalThis, HIDDEN, hidden);
}

/** Returns the environment with the hidden variables. */
export function userEnvironment(): NodeJS.ProcessEnv {
  return { ...process.env, ...Reflect.get(globalThis, HIDDEN) };
}
