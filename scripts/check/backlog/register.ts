// Installs instrument.ts. A process loads this file with --import, before any code of a member.
import { register } from "node:module";

register("./instrument.js", import.meta.url);
