import type { DeviceStatus } from '../../../features/devices/api.js';

/** A command, and what really happened around it. */
export interface CommandFacts {
  /** `answer`, `refuse`, `ignore` or `hang-up`: what the device does with it. */
  readonly name: string;
  readonly token: number;
  /** The status or the reason that the caller got. */
  readonly result: string;
  readonly output: unknown;
  /** How often the device got it. */
  readonly received: number;
  /** The device kept one connection all the time. */
  readonly wasConnected: boolean;
  /** No node had failed, stopped or been partitioned by then. */
  readonly wasCalm: boolean;
  /** The cluster had been split by then. */
  readonly wasSplit: boolean;
  readonly wasKept: boolean;
  /** Only one side of a split cluster has the records. */
  readonly isStrict?: boolean;
}

const truths: Readonly<Record<string, (facts: CommandFacts) => boolean>> = {
  replied: ({ name, output, token, received }) => name === 'answer' && output === token && received > 0,
  refused: ({ name, output, token, received }) => name === 'refuse' && output === token && received > 0,
  'no-answer': ({ name, received }) => name === 'ignore' && received > 0,
  'unknown-answer': ({ wasCalm, wasConnected }) => !wasCalm || !wasConnected,
  offline: ({ received, wasConnected, wasSplit }) => received === 0 && (!wasConnected || wasSplit),
  unreachable: ({ received, wasCalm }) => received === 0 && !wasCalm,
  expired: isUnsentKept,
  replaced: isUnsentKept,
  cancelled: isUnsentKept,
};

/** Each half of a split cluster has the kept command, and speaks only for itself. */
function wasKeptTwice({ wasKept, wasSplit, isStrict = false }: CommandFacts): boolean {
  return wasKept && wasSplit && !isStrict;
}

function isUnsentKept(facts: CommandFacts): boolean {
  return facts.wasKept && (facts.received === 0 || wasKeptTwice(facts));
}

/** Says what is wrong with the result of a command. */
export function findCommandFault(facts: CommandFacts): string | undefined {
  const isTrue = truths[facts.result]?.(facts) === true && (facts.received < 2 || wasKeptTwice(facts));
  return isTrue ? undefined : `a command has a false result: ${JSON.stringify(facts)}`;
}

/** Says what is wrong with the states that one watcher got, given the devices that are connected in the end. */
export function findWatchFaults(seen: readonly DeviceStatus[], connected: ReadonlySet<string>): readonly string[] {
  const faults: string[] = [];
  const last = new Map<string, string>();
  for (const { device, state } of seen) {
    if (last.get(device) === state) faults.push(`${device} was ${state} twice in a row`);
    last.set(device, state);
  }
  for (const device of new Set([...last.keys(), ...connected])) {
    if ((last.get(device) === 'online') !== connected.has(device)) {
      faults.push(`${device} is still ${last.get(device)}`);
    }
  }
  return faults;
}

/** Judges the states that all watchers got of a device that kept one connection in a cluster that stayed whole. */
export function findFlickerFaults(seen: readonly DeviceStatus[], steady: string): readonly string[] {
  const flickers = seen.some(({ device, state }) => device === steady && state !== 'online');
  return flickers ? ['a device that never left was reported away'] : [];
}

/** A device at a node. */
export interface DevicePlace {
  readonly device: string;
  readonly node?: string | undefined;
}

/** The records say `online` for exactly the connections that exist, each with its node. */
export function findRecordFaults(
  online: readonly DevicePlace[],
  connections: readonly DevicePlace[],
): readonly string[] {
  const [stored, truth] = [online, connections].map((places) =>
    places.map(({ device, node }) => `${device}@${node}`).join(' '),
  );
  return stored === truth ? [] : [`the records say ${stored} instead of ${truth}`];
}
