// What the log and the audit log say about the name in a login. People type their password in its place, so a name that
// belongs to no user is never written. Nor is a hash of it, which a dictionary would reverse.

export type Users = { user(name: string): unknown };

export function loginName(users: Users, name: string): string {
  return users.user(name) === undefined ? "(unknown user)" : name;
}
