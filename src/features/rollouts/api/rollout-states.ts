/** The state of a rollout. `halted`: too many devices have failed. `done`: each device is done, failed or skipped. */
export type RolloutState = 'running' | 'paused' | 'halted' | 'cancelled' | 'done';

/**
 * The state of a device in a rollout. `waiting` and `absent` (offline): it has no order yet. `done`: it has reported
 * the version. `skipped`: this rollout does not update it.
 */
export type RolloutDeviceState =
  | 'waiting'
  | 'absent'
  | 'ordered'
  | 'downloading'
  | 'installing'
  | 'done'
  | 'failed'
  | 'skipped';

/** The states of a device in a rollout. */
export const deviceStates = [
  'waiting',
  'absent',
  'ordered',
  'downloading',
  'installing',
  'done',
  'failed',
  'skipped',
] as const;
