# An S3-compatible server that checks signatures, for the cases of the backup.
channels:
  - conda-forge
dependencies:
  - minio-server=2025.01.20.14.49.07
