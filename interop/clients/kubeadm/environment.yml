channels:
  - conda-forge
dependencies:
  - kubernetes-node=1.34.3
