/** Clients that divide work or share streams, which a seed may switch on. */
export const COORDINATED = ['groups', 'locks', 'queues', 'streams'] as const;
export type CoordinatedKind = (typeof COORDINATED)[number];

/** From this feature level on, a consumer group starts although a node is down. */
export const GROUPS_LEVEL = 2;
