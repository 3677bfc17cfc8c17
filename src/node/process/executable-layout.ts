// Names shared by the single executable's build, its launcher and the programs in it.

/** The URL of the package inside the executable. The rest of a file's URL is the key of its asset. */
export const EXECUTABLE_ROOT = "file:///cairn.executable/";
/** A copy of the main script, which each worker thread runs too. */
export const LAUNCHER_ASSET = "launcher.cjs";
/** As the first argument, `--as=etcdctl` selects the program whatever the file's name is. */
export const PROGRAM_FLAG = "--as=";
