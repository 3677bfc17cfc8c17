// Options of a network between members without TLS, for tests.
import type { PeerTlsOptions } from "../../../config/listening.ts";

export const NO_TLS: PeerTlsOptions = {
  certFile: "",
  keyFile: "",
  clientCertFile: "",
  clientKeyFile: "",
  trustedCaFile: "",
  clientCertAuth: false,
  crlFile: "",
  allowedCommonNames: [],
  allowedHostnames: [],
  ciphers: undefined,
  minVersion: undefined,
  maxVersion: undefined,
  skipClientSanVerification: false,
  selfSigned: false,
};
