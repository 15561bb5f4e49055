import type { DeviceStatus } from '../../../../src/features/devices/api.ts';
import {
  type ObservedCommand,
  findCommandError,
  findFlickerErrors,
  findRecordErrors,
  findWatchErrors,
} from './devices-checker.ts';
import { itAccepts, itRefuses } from '../../checker-cases.ts';

describe('testing/scenarios/devices/devices-checker', () => {
  const [here, there] = [
    { device: 'd', node: 'a' },
    { device: 'd', node: 'b' },
  ];
  const away = [{ device: 'd', state: 'offline' } as DeviceStatus];
  itAccepts('a record for each connection', () => findRecordErrors([here], [here]));
  itRefuses('a record with another node', /d@b instead of d@a/, () => findRecordErrors([there], [here]));
  itRefuses('a record without a connection', /say d@a instead/, () => findRecordErrors([here], []));
  itRefuses('a connection without a record', /instead of d@a/, () => findRecordErrors([], [here]));
  itAccepts('that another device than the steady one is away', () => findFlickerErrors(away, 'steady'));
  itRefuses('that the steady device is away', /never left/, () => findFlickerErrors(away, 'd'));
  itAccepts('a reply', () => judge({}));
  itAccepts('a refusal', () => judge({ name: 'refuse', result: 'refused' }));
  itAccepts('no answer from a device that gives none', () => judge({ name: 'ignore', result: 'no-answer' }));
  itAccepts('an unknown answer after a failure', () => judge({ result: 'unknown-answer', wasCalm: false }));
  itAccepts('offline for a device that was away', () => judge({ result: 'offline', received: 0, wasConnected: false }));
  itAccepts('unreachable after a failure', () => judge({ result: 'unreachable', received: 0, wasCalm: false }));
  itAccepts('the end of a kept command that was not sent', () =>
    judge({ result: 'expired', received: 0, wasKept: true }),
  );
  itRefuses('the reply to another command', /false result/, () => judge({ output: 8 }));
  itRefuses('a reply from a device that got nothing', /false result/, () => judge({ received: 0 }));
  itRefuses('a command that arrives twice', /false result/, () => judge({ received: 2 }));
  itRefuses('a kept command that both sides send although its record is strict', /false result/, () =>
    judge({ received: 2, wasKept: true, wasSplit: true, isStrict: true }),
  );
  itRefuses('a refusal from a device that answered', /false result/, () => judge({ result: 'refused' }));
  itRefuses('no answer from a device that answered', /false result/, () => judge({ result: 'no-answer' }));
  itRefuses('an unknown answer without a failure', /false result/, () => judge({ result: 'unknown-answer' }));
  itRefuses('offline for a connected device', /false result/, () => judge({ result: 'offline', received: 0 }));
  itRefuses('offline for a command that arrived', /false result/, () =>
    judge({ result: 'offline', wasConnected: false }),
  );
  itRefuses('unreachable without a failure', /false result/, () => judge({ result: 'unreachable', received: 0 }));
  itRefuses('unreachable for a command that arrived', /false result/, () =>
    judge({ result: 'unreachable', wasCalm: false }),
  );
  itRefuses('expired for a command that arrived', /false result/, () => judge({ result: 'expired', wasKept: true }));
  itRefuses('replaced for a command that was not kept', /false result/, () =>
    judge({ result: 'replaced', received: 0 }),
  );
  itRefuses('a result that does not exist', /false result/, () => judge({ result: 'other' }));
  itAccepts('states that follow the device', () => watch(['online', 'offline', 'online'], ['d']));
  itRefuses('one state twice', /twice in a row/, () => watch(['online', 'online'], ['d']));
  itRefuses('a device that stays online after its end', /still online/, () => watch(['online'], []));
  itRefuses('a connected device that was never reported', /d is still/, () => watch([], ['d']));
});

/** Judges a command that differs in this way from one that was answered in a calm cluster. */
function judge(facts: Partial<ObservedCommand>): string[] {
  const answered = { name: 'answer', token: 7, result: 'replied', output: 7, received: 1 };
  const fault = findCommandError({
    ...answered,
    wasConnected: true,
    wasCalm: true,
    wasSplit: false,
    wasKept: false,
    ...facts,
  });
  return fault === undefined ? [] : [fault];
}

function watch(states: readonly DeviceStatus['state'][], connected: readonly string[]): readonly string[] {
  return findWatchErrors(
    states.map((state) => ({ device: 'd', state })),
    new Set(connected),
  );
}
