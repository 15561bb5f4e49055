/**
 * The types and heap estimates with which `Usage` limits what clients consume on a node. Connections, MQTT sessions,
 * filters, devices and messages are charged to an *owner*: the login that caused them, or its tenant. Quotas limit
 * their amounts. The heap estimates let the node refuse the largest owners when its heap runs short.
 */

/** How much an owner may use on one node. A missing quota means no limit. */
export interface Quotas {
  readonly connectionsMax?: number | undefined;
  readonly sessionsMax?: number | undefined;
  readonly filtersMax?: number | undefined;
  readonly devicesMax?: number | undefined;
  readonly queuedBytesMax?: number | undefined;
  readonly retainedBytesMax?: number | undefined;
  readonly messageBytesMax?: number | undefined;
  readonly messagesPerSecondMax?: number | undefined;
}

/** The party that is charged for resources. Principals with the same `owner` share their counts. */
export interface Payer {
  readonly owner: string;
  readonly quotas: Quotas;
  /** Set if the owner is a tenant, whose traffic is metered. */
  readonly tenant?: string | undefined;
  /** The login within a tenant. It also has its own counts and quotas, but heap bytes are charged to the tenant. */
  readonly part?: Payer | undefined;
}

export const noQuotas: Quotas = Object.freeze({});

/** The kinds of resources that an owner can hold, each with the quota that limits it. */
export const quotaNames = {
  connections: 'connectionsMax',
  sessions: 'sessionsMax',
  filters: 'filtersMax',
  devices: 'devicesMax',
  queued: 'queuedBytesMax',
  retained: 'retainedBytesMax',
} as const satisfies Record<string, keyof Quotas>;

/** A kind of resource that an owner can hold. */
export type ResourceKind = keyof typeof quotaNames;

/** Estimated heap bytes per object. Payloads live outside the heap, and so does most of a device's record. */
export const heapCosts = {
  connection: 2048,
  session: 1024,
  device: 4096,
  record: 1024,
  message: 400,
  packetId: 48,
} as const;

/** Estimated heap bytes of a string in a table. A single non-Latin character makes every character take two bytes. */
export function findEntryCost(text: string): number {
  return 64 + 2 * text.length;
}

/**
 * Estimated heap bytes of the names of a connection or session. Returns 0 for typical lengths, which `heapCosts`
 * already includes.
 */
export function findTextCost(...strings: readonly (string | undefined)[]): number {
  const length = strings.reduce((sum, text) => sum + (text?.length ?? 0), 0);
  return length > 256 ? 2 * length : 0;
}

/** Estimated heap bytes of a filter or pattern. Each level can be a tree node. */
export function findFilterCost(filter: string): number {
  let levels = 1;
  for (let at = filter.indexOf('/'); at >= 0; at = filter.indexOf('/', at + 1)) levels += 1;
  return levels * 240 + filter.length * 3;
}

/**
 * Estimated heap bytes of the properties of an MQTT message with `pairs` user properties. Returns 0 for the typical
 * few, which the heap guard can ignore.
 */
export function findPropertiesCost(bytes: number, pairs: number): number {
  const cost = bytes + pairs * 112;
  return cost > 1024 ? cost : 0;
}
