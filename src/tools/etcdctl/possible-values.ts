// The values of etcdctl's flags and arguments that shells can complete.
import { COMPLETION_SHELLS, type PossibleValues } from "../../cli/completion.ts";

export const POSSIBLE_VALUES: PossibleValues = {
  flags: {
    "write-out": ["fields", "json", "protobuf", "simple", "table"],
    consistency: ["l", "s"],
    order: ["ASCEND", "DESCEND"],
    "sort-by": ["CREATE", "KEY", "MODIFY", "VALUE", "VERSION"],
    load: ["small", "medium", "large", "xLarge"],
  },
  commands: { completion: COMPLETION_SHELLS },
};
