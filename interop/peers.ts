// Builds the named Go programs in advance, or all that the short cases need, so that no case waits for a compiler.
import { type PeerName, peer, peerNames, usualPeers } from "../test/framework/peers/go-programs.ts";

const wanted = process.argv.slice(2) as PeerName[];
const unknown = wanted.filter((name) => !peerNames.includes(name));
if (unknown.length > 0)
  throw new Error(`no such peer: ${unknown.join(", ")}; known: ${peerNames.join(", ")}`);
for (const name of wanted.length > 0 ? wanted : usualPeers) console.log(await peer(name));
