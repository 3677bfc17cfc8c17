// Replaces some properties of an object.

/** Unlike a spread, this keeps the getters and methods of a class with private fields working. */
export function overriding<T extends object>(target: T, changes: Partial<T>): T {
  return new Proxy(target, {
    get: (_, name) => {
      if (name in changes) return changes[name as keyof T];
      const value = target[name as keyof T];
      return typeof value === "function" ? value.bind(target) : value;
    },
    set: (_, name, value) => Reflect.set(name in changes ? changes : target, name, value),
  });
}
