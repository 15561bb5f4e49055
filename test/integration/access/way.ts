import type { Action } from '../../../src/cluster/access/grants.ts';
import { eventually } from '../process-fixture.ts';
import type { Site } from './site.ts';

/** Tries something that the login allows and something that it does not. Resolves with whether each has worked. */
export type Probe<Visitor> = (visitor: Visitor, site: Site) => Promise<readonly boolean[]>;

/** A row of the table. A text in a cell says why the cell has no test. */
export interface Row<Visitor> {
  /** Logs in. `name` is new for each cell. */
  enter(site: Site, name: string): Promise<Visitor>;
  readonly rights: { readonly [A in Action]?: Probe<Visitor> };
  /** Every other action, under the reason why it has no cell. */
  readonly untried: Readonly<Record<string, readonly Action[]>>;
  /** Both tries have the right, but the second one is outside of the scope. */
  readonly scope: Probe<Visitor> | string;
  /** The first try is within the quota, the second one above it. */
  readonly quota: Probe<Visitor>;
  /** Revokes the login, and resolves when everything of it has ended. It MUST do both inside `site.withinSecond`. */
  revoke(visitor: Visitor, site: Site): Promise<void>;
}

/** A row whose cells log in by themselves. */
export interface Way {
  readonly probes: ReadonlyMap<string, (site: Site) => Promise<readonly boolean[]>>;
  /** The actions that have a cell, and those that have a reason. */
  readonly actions: readonly string[];
  revoke(site: Site): Promise<void>;
}

/** Makes a row for the table. */
export function defineWay<Visitor>(row: Row<Visitor>): Way {
  const cells = Object.entries({ ...row.rights, scope: row.scope, quota: row.quota });
  const probes = new Map<string, (site: Site) => Promise<readonly boolean[]>>();
  for (const [column, probe] of cells) {
    if (typeof probe !== 'function') continue;
    probes.set(column, async (site) => probe(await row.enter(site, site.nextName()), site));
  }
  const actions = [...Object.keys(row.rights).filter((one) => probes.has(one)), ...Object.values(row.untried).flat()];
  return { probes, actions, revoke: async (site) => row.revoke(await row.enter(site, site.nextName()), site) };
}

/** For a way in that is no MQTT broker. */
export const noBroker = {
  'only the broker asks': ['take-over', 'mqtt-session', 'mqtt-publish', 'mqtt-subscribe', 'mqtt-read'],
} as const;

/** For a way in that has workers, and is no edge. */
export const onlyWorkers = {
  'only edges offer and record': ['edge', 'edge-publish', 'record', 'answer', 'serve'],
} as const;

/** For a way in that has neither edges nor workers. */
export const noEdge = { ...onlyWorkers, 'it takes no work': ['provide', 'work', 'consume', 'join'] } as const;

/** For a way in at which nobody is a device. */
export const noDevice = { 'nobody is a device here': ['speak'] } as const;

/** For a way in that has neither the bus nor the operations. */
export const noBus = {
  'it has no bus, services or operations': [
    'publish',
    'subscribe',
    'receive',
    'request',
    'call',
    'follow',
    'append',
    'start',
    'view',
    'manage',
  ],
} as const;

/** For a way in that has only devices. */
export const onlyDevices = { ...noBroker, ...noEdge, ...noBus } as const;

/** The quota of every row. */
export const quotas = { messageBytesMax: 500 };

/** A text within that quota, and one above it. */
export const paddings = ['x', 'x'.repeat(600)] as const;

/** Sends both paddings, and says which of them arrives in an event on a pattern. */
export function trySizes(site: Site, pattern: string, send: (padding: string) => unknown): Promise<boolean[]> {
  const arrived: string[] = [];
  site.node.bus.subscribe(pattern, ({ value }) => void arrived.push(/x+/.exec(JSON.stringify(value))?.[0] ?? ''));
  return tryInOrder(paddings, send, arrived);
}

/** Tries each subject, one after the other. */
export async function tryEach<T>(
  subjects: readonly T[],
  attempt: (subject: T) => Promise<boolean>,
): Promise<boolean[]> {
  const results: boolean[] = [];
  for (const subject of subjects) results.push(await attempt(subject));
  return results;
}

/** For events that nobody confirms: the refused one is sent first, so it would have arrived before the other. */
export async function tryInOrder(
  [own, other]: readonly [string, string],
  send: (topic: string) => unknown,
  arrived: readonly string[],
): Promise<boolean[]> {
  await eventually(`${own} arrives`, async () => {
    await send(other);
    await send(own);
    return arrived.includes(own);
  });
  return [true, arrived.includes(other)];
}
