channels:
  - conda-forge
dependencies:
  - kubernetes-server=1.34.3
