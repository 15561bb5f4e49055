/**
 * The checks of the `devices` simulation scenario, in which devices move between failing nodes while commands are sent
 * to them. The result of each command must match what really happened at the device. Watchers (callers of
 * `devices.watch`) and the stored device records must end with the true online state.
 */
import type { DeviceStatus } from '../../../../src/features/devices/api.ts';

/** The result of a command, together with what actually happened during it. */
export interface ObservedCommand {
  /** The command name, which selects the device's behaviour: `answer`, `refuse`, `ignore` or `hang-up`. */
  readonly name: string;
  /** A unique number that is sent as the command's input, and that the device echoes in its response. */
  readonly token: number;
  /** The status or failure reason that the caller received. */
  readonly result: string;
  readonly output: unknown;
  /** How many times the device received the command. */
  readonly received: number;
  /** True if the device stayed on one connection for the whole command. */
  readonly wasConnected: boolean;
  /** True if no node had failed, stopped or been partitioned before the command ended. */
  readonly wasCalm: boolean;
  /** True if the cluster had been partitioned before the command ended. */
  readonly wasSplit: boolean;
  /** True if the command was stored for an offline device (status `kept`). */
  readonly wasKept: boolean;
  /** True if the device records are strict, so that only one side of a partition has them. */
  readonly isStrict?: boolean;
}

/** For each result of a command, the condition under which that result is correct. */
const resultConditions: Readonly<Record<string, (command: ObservedCommand) => boolean>> = {
  replied: ({ name, output, token, received }) => name === 'answer' && output === token && received > 0,
  refused: ({ name, output, token, received }) => name === 'refuse' && output === token && received > 0,
  'no-answer': ({ name, received }) => name === 'ignore' && received > 0,
  'unknown-answer': ({ wasCalm, wasConnected }) => !wasCalm || !wasConnected,
  offline: ({ received, wasConnected, wasSplit }) => received === 0 && (!wasConnected || wasSplit),
  unreachable: ({ received, wasCalm }) => received === 0 && !wasCalm,
  expired: isStoredAndUnsent,
  replaced: isStoredAndUnsent,
  cancelled: isStoredAndUnsent,
};

/** True if both sides of a partition may have stored the command. Each side then reports only what it did itself. */
function mayBeStoredTwice({ wasKept, wasSplit, isStrict = false }: ObservedCommand): boolean {
  return wasKept && wasSplit && !isStrict;
}

function isStoredAndUnsent(command: ObservedCommand): boolean {
  return command.wasKept && (command.received === 0 || mayBeStoredTwice(command));
}

/** Describes what is wrong with the result of a command, if anything. */
export function findCommandError(command: ObservedCommand): string | undefined {
  const isCorrect =
    resultConditions[command.result]?.(command) === true && (command.received < 2 || mayBeStoredTwice(command));
  return isCorrect ? undefined : `a command has a false result: ${JSON.stringify(command)}`;
}

/** Checks the states that one watcher received, given the devices that are connected at the end. */
export function findWatchErrors(seen: readonly DeviceStatus[], connected: ReadonlySet<string>): readonly string[] {
  const violations: string[] = [];
  const last = new Map<string, string>();
  for (const { device, state } of seen) {
    if (last.get(device) === state) violations.push(`${device} was ${state} twice in a row`);
    last.set(device, state);
  }
  for (const device of new Set([...last.keys(), ...connected])) {
    if ((last.get(device) === 'online') !== connected.has(device)) {
      violations.push(`${device} is still ${last.get(device)}`);
    }
  }
  return violations;
}

/**
 * Checks that no watcher saw the device `steady` go offline. Valid only if it stayed connected and the cluster was
 * never partitioned.
 */
export function findFlickerErrors(seen: readonly DeviceStatus[], steady: string): readonly string[] {
  const flickers = seen.some(({ device, state }) => device === steady && state !== 'online');
  return flickers ? ['a device that never left was reported away'] : [];
}

/** A device and the node to which it is connected. */
export interface DeviceLocation {
  readonly device: string;
  readonly node?: string | undefined;
}

/** Checks that the device records are `online` for exactly the existing connections, each with the right node. */
export function findRecordErrors(
  online: readonly DeviceLocation[],
  connections: readonly DeviceLocation[],
): readonly string[] {
  const [stored, actual] = [online, connections].map((places) =>
    places.map(({ device, node }) => `${device}@${node}`).join(' '),
  );
  return stored === actual ? [] : [`the records say ${stored} instead of ${actual}`];
}
