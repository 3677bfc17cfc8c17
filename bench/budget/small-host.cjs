// Loaded into a member with --require. On a host this small, a log of a few megabytes is much larger than the block cache.
require("node:os").totalmem = () => 384 << 20;
