# The modules in interop/pinned and the programs in interop/clients are left out: their versions are what the cases test.
version: 2
updates:
  - package-ecosystem: npm
    directory: /
    schedule:
      interval: weekly
    groups:
      development:
        dependency-type: development
    ignore:
      # The types are those of the oldest supported Node.
      - dependency-name: "@types/node"
        update-types: [version-update:semver-major]
  - package-ecosystem: gomod
    directories: [/interop/go, /interop/go/*, /interop/conformance]
    schedule:
      interval: monthly
    # etcd and Kubernetes are the references of the tests, so only security fixes arrive by themselves.
    open-pull-requests-limit: 0
  - package-ecosystem: github-actions
    directory: /
    schedule:
      interval: monthly
