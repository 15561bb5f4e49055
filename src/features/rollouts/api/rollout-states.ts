/** `halted`: too many devices have failed. `done`: each device is done, failed or skipped. */
export type RolloutState = 'running' | 'paused' | 'halted' | 'cancelled' | 'done';

/** `waiting` and `absent` have no order yet. `done`: it has reported the version. `skipped`: this rollout leaves it alone. */
export type RolloutDeviceState =
  | 'waiting'
  | 'absent'
  | 'ordered'
  | 'downloading'
  | 'installing'
  | 'done'
  | 'failed'
  | 'skipped';
