name: Bug report
description: Cairn, or one of its commands, did something wrong.
labels: [bug]
body:
  - type: markdown
    attributes:
      value: If others could exploit the bug, do not report it here. SECURITY.md says how to report it privately.
  - type: textarea
    id: what
    attributes:
      label: What happened, and what did you expect?
      description: Include the commands that you ran and their whole output. If etcd behaves differently, say how.
    validations:
      required: true
  - type: input
    id: version
    attributes:
      label: The output of `cairn --version`
    validations:
      required: true
  - type: textarea
    id: installation
    attributes:
      label: How is it installed?
      description: For example kubeadm, systemd, Helm or a test; the operating system; the versions of any etcd members.
    validations:
      required: true
  - type: textarea
    id: collected
    attributes:
      label: The doctor's observations
      description: >-
        If a cluster is involved, run `cairn doctor collect report.json.gz` on a member's machine, and attach the file.
        It holds names, addresses, sizes and metrics, but no values, passwords or private keys. Read it with
        `gzip -dc report.json.gz` before you attach it, because an issue is public.
