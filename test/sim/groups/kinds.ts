/** Clients that divide work or share streams, which a seed may switch on. */
export const COORDINATED = ['groups', 'locks', 'queues', 'streams'] as const;
export type CoordinatedKind = (typeof COORDINATED)[number];
