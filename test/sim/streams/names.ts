/** The topic with streams, and its streams. */
export const CHATS_TOPIC = 'chats';
export const CHATS_PARTITIONS = 2;
export const NAMES = ['s0', 's1', 's2', 's3', 's4', 's5'] as const;
