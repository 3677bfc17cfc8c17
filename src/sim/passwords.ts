// The Passwords port of simulated members: the "hash" contains the password, and takes no time.
import type { Passwords } from "../ports/credentials.ts";

const hashOf = (password: string): string => `hash of ${password}`;

export const simPasswords: Passwords = {
  hash(password, _cost, done) {
    void Promise.resolve().then(() => done(hashOf(password)));
  },
  matches(password, hash, _host, done) {
    void Promise.resolve().then(() => done(hash === hashOf(password)));
  },
};
