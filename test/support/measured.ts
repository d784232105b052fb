/**
 * Only for tests of the long suite that measure real time. A machine that is shared stands still for a moment now and
 * then, and the kernel counts such a moment as work. What logdrive itself takes too long for, it takes too long for
 * each time.
 */
export const MEASURED = { retry: 2 } as const;
