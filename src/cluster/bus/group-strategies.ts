/**
 * All strategies that choose the member of a group for an event. The index in this list is the code on the wire: add
 * new ones at the end.
 */
export const groupStrategies = ['random', 'local-first', 'oldest', 'by-key', 'least-pending'] as const;

/** A strategy under its current name. */
export type CurrentGroupStrategy = (typeof groupStrategies)[number];

/** Other names of strategies, which are mapped when a subscription is created. */
export const strategyAliases = { hashed: 'by-key', 'least-in-flight': 'least-pending' } as const;

/**
 * Which member of a group gets an event. `hashed` and `least-in-flight` are other names of `by-key` and `least-pending`.
 */
export type GroupStrategy = CurrentGroupStrategy | keyof typeof strategyAliases;
