// The request from which a diagnosis starts, and how it ended. It goes into reports and archives, so it must never hold
// a response body or a credential.

export type Attempt = {
  /**
   * "given": the user's command. "default": kubectl get nodes. "sent": the doctor sent that request itself, because
   * there is no kubectl. "pasted": the user gave the error, so nothing was run.
   */
  readonly source: "given" | "default" | "sent" | "pasted";
  /** Absent if it is another program, or is not known. */
  readonly program?: "kubectl" | "etcdctl";
  /** Ready to paste, with placeholders for credentials and values. Absent if the user gave only an error. */
  readonly command?: string;
  readonly outcome: "works" | "fails" | "timeout" | "not run";
  /** A write was tried only as a server-side dry run, which does not reach etcd's log. */
  readonly isDryRun?: boolean;
  /** What the deletion waits for, and since when the object has been waiting (ISO 8601) if it was deleted before. */
  readonly deletion?: { readonly finalizers: readonly string[]; readonly since?: string };
  /**
   * A lower bound of the duration: the part that the doctor's own stalls cannot explain. Absent if they explain all of
   * it.
   */
  readonly millis?: number;
  /** What the command printed as its error, or why it was not run. */
  readonly error?: string;
  /**
   * Only in an archive, where `error` is reduced to known words: the matching row of the error table, and its named
   * fields.
   */
  readonly row?: { readonly meaning: string; readonly fields: Readonly<Record<string, string | undefined>> };
};
