import type { Machine } from '../../bench/harness/lines.ts';

/** A machine that lines may come from. */
export const someMachine: Machine = {
  commit: 'abc1234',
  node: 'v20.20.2',
  cpu: 'some processor',
  cores: 2,
  platform: 'linux x64',
  at: '2026-01-01T00:00:00.000Z',
};
