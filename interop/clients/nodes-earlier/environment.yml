channels:
  - conda-forge
dependencies:
  - kubernetes-node=1.33.4
  - kubernetes-server=1.33.4
