// Exit codes of `cairn doctor`; scripts read them.

export const DoctorExit = {
  /** Healthy, or only findings of severity info. */
  Healthy: 0,
  Findings: 1,
  CouldNotLook: 2,
} as const;
