import type { ConsoleSettings } from '../../src/console/console-options.ts';

/** Console options that give every request all permissions, for tests that are not about logins. */
export const everybody: ConsoleSettings = {
  authenticate: () => ({ name: 'local', mayChange: true }),
  recheckMs: 10_000,
};
