/**
 * What this release does only for nodes, edges and commands of 0.4.0, so that a cluster upgrades node by node. 0.4.0
 * refuses work or degrades if a peer lacks one of these announcements, and it sends a few things in a form of its own.
 * The next release deletes this file, and the compiler then finds each use. It will not find the order of
 * registration in `serveHolder` of the devices, which is free from then on.
 */
import type { Clock } from '../base/clock.ts';
import { ClusterError } from '../base/errors.ts';
import { type EventConversion, versionHeader } from '../cluster/bus/event-conversion.ts';
import { type LinkEvent, type LinkPeer, traitPrefix } from '../cluster/link/api.ts';
import { epochToStartMs } from '../cluster/membership/machine/identity.ts';
import { findConfiguredVoters } from './member-traits.ts';

/**
 * True for a peer of 0.4.0. Its data directory is of no use to a gateway without one, because it starts the device
 * directory only for its own program.
 */
export function isPeerOf040(capabilities: Iterable<string>): boolean {
  return findConfiguredVoters(capabilities) === undefined;
}

/** Tags of service instances, by service. */
export const tagsFor040 = {
  devices: { 'removes-history': '', 'wanted-state': '' },
  deviceHolder: { 'value-checkpoints': '' },
  streamAccess: { 'knows-history': '' },
  rules: { 'holds-events': '1' },
  sinks: { backlogs: '1' },
  resources: { 'reads-variables': 'yes', 'knows-tenants': 'yes', 'compares-before': 'yes', 'keeps-graces': 'yes' },
} as const;

/** False for the device directory of a 0.4.0 node without `copies`, which reads no latest values from backups. */
export function readsValueBackups({ tags }: { readonly tags: Readonly<Record<string, string>> }): boolean {
  return 'value-checkpoints' in tags;
}

/** Added to the request with which a member joins a consumer on another node. */
export const consumerJoinFor040 = { takesTurns: true } as const;

/** A leader of 0.4.0 delivers records of every version, so a member of a consumer fails those that it does not know. */
export function refuseLaterVersionsFrom040(
  convert: EventConversion,
  isKnown: (header: string) => boolean,
): EventConversion {
  return (event) => {
    const header = event.headers[versionHeader];
    if (header === undefined || isKnown(header)) return convert(event);
    throw new ClusterError('incompatible', `this program does not know the event ${header}: upgrade it`);
  };
}

/**
 * True for a node of 0.4.0 with a data directory but without the option `copies`. It neither lists its streams as sinks,
 * which `ForeignSinks` does for it, nor holds replicas of scheduled events.
 */
export function lacksSinksIn040(node: { readonly copies: number | undefined }): boolean {
  return node.copies === undefined;
}

/** True if a leader of 0.4.0 can have deleted records of a stream with these limits only because its disk was full. */
export function isTrimmedOnlyIn040(retention: Partial<Record<'ageMs' | 'bytes' | 'events', unknown>> = {}): boolean {
  return (retention.ageMs ?? retention.bytes ?? retention.events) === undefined;
}

/** A node of 0.4.0 without `copies` calls `whenKnown` of the stream service after it has removed a declared stream. */
export function streamMethodsFor040<Handler>(whenKnown: Handler): { readonly whenKnown: Handler } {
  return { whenKnown };
}

/** The slots of an object type without `slots`, while a member of 0.4.0 may still define it with its own default. */
export function findDefaultSlotsOf040(links: Iterable<{ readonly peer: LinkPeer }>): number | undefined {
  return [...links].some(({ peer }) => peer.role === 'peer' && isPeerOf040(peer.capabilities)) ? 4096 : undefined;
}

/** A settled replica-only node of 0.4.0 publishes the phase `new` in its role row, together with this flag. */
export const settledRoleFlagOf040 = 8;

/**
 * Returns the bytes by which a leader of 0.4.0 may lengthen the row that announces a stream, because it writes such a
 * definition twice. A row that does not fit would keep that node from starting.
 */
export function countExtraPlaceBytesOf040(definition: { readonly copies?: number; readonly inherited?: true }): number {
  const isRepeated = definition.inherited === true || definition.copies === 1 || definition.copies === 3;
  return isRepeated ? new TextEncoder().encode(`,"kept":${JSON.stringify(definition)}`).length : 0;
}

/** The tags that a command of 0.4.0 looks for when a tenant runs it. Tenants see no other tags. */
export const tenantTagsFor040: ReadonlySet<string> = new Set(['removes-history', 'reads-variables', 'keeps-graces']);

/** Precedes the concurrency that a job worker registers, as in `+8`. Without it, 0.4.0 gives the job no stream. */
export const jobWorkerPrefixFor040 = '+';

/** Part of the verdict on a valid resource document. Without it, 0.4.0 discards that if the document has `${`. */
export const verdictFor040 = { knowsPlaceholders: true } as const;

/** Part of the condition of a node. Without it, a drain of 0.4.0 checks the node's partitions in its place. */
export const conditionFor040 = { checksPartitions: true } as const;

interface DeviceNames {
  readonly devices?: readonly string[] | undefined;
}

/** Reads a device filter from a peer. With `wanted`, 0.4.0 sends `devices: []`, and the real list in `withWanted`. */
export function deviceFilterFrom040<Filter extends DeviceNames>(
  filter: Filter & { readonly withWanted?: DeviceNames },
): Filter {
  return filter.withWanted === undefined ? filter : { ...filter, devices: filter.withWanted.devices };
}

/**
 * Reads the change of a device's entry from a peer. 0.4.0 sends each secret of a tenant's device in its stored form,
 * `\0name: unsealed:value`, and adds an empty one under the plain name.
 */
export function deviceChangeFrom040<Change extends { readonly secrets?: Readonly<Record<string, string>> }>(
  change: Change,
): Change {
  const marked = Object.entries(change.secrets ?? {}).filter(([name]) => name.startsWith('\0'));
  if (marked.length === 0) return change;
  const secrets = marked.map(([name, value]) => [name.slice(1), value.slice('unsealed:'.length)] as const);
  return { ...change, secrets: Object.fromEntries(secrets) };
}

/** A trait of nodes with a data directory. A node of 0.4.0 without `copies` then lists its rules and bridges as sinks. */
export const durableTraitFor040 = 'has:copies';

/** Capabilities in the hello of a member. */
export const capabilitiesFor040: readonly string[] = [
  'idempotency-1',
  'relay',
  'clock',
  'group-acks-1',
  'group-load-1',
  'group-only-1',
  'placement',
  'object-headers-1',
  'partitions-1',
  'job-streams-1',
  'job-controls-1',
  'mqtt-settled-1',
  'mqtt-late-retain-1',
  'exempt-commits-1',
];

/** Added to a query for the alarms that a node owns. Without it, 0.4.0 does not limit the size of its response. */
export const alarmQueryFor040 = { mayCut: true } as const;

/** 0.4.0 does not name its voters in the handshake, so a voter is recognized only by its row in the registry's table. */
export function mayBeSilentVoterOf040(peer: {
  readonly hasData: boolean;
  readonly configuredVoters: number | undefined;
}): boolean {
  return peer.hasData && peer.configuredVoters === undefined;
}

/** Time for that row to follow the link. A voter that has just started must first open its log. */
export const voterRowDelayMsOf040 = 10_000;

/** How long a member of 0.4.0 may be away, as for a restart, before the upgrade counts as finished. */
export const plainMemberGraceMs = 300_000;
const upgradeEndTrait = `${traitPrefix}upgraded-at:`;

/**
 * Decides which peers of 0.4.0 still get a link, although they cannot encrypt it. Only a peer that has proved its key
 * gets this far, so the decision guards against a forgotten old program, and not against the network.
 */
export class PlainLinksFor040 {
  /** Returns the release with which an edge has last connected. The hub sets it. */
  findEdgeRelease: (edge: string) => string | undefined = () => undefined;
  readonly #clock: Clock;
  /** The wall time at which the upgrade has ended or will end. A node that restarts learns it from its peers. */
  #endMs: number;
  #plainMembers = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#endMs = clock.wallMs() + plainMemberGraceMs;
  }

  allows({ role, account, epoch }: LinkPeer): boolean {
    if (account !== undefined) return this.findEdgeRelease(account)?.startsWith('0.4.') ?? true;
    // A member that has run all along was only cut off, so the upgrade goes on.
    return this.#plainMembers > 0 || (role === 'peer' && epochToStartMs(epoch) < this.#endMs);
  }

  listTraits(): readonly string[] {
    const hasEnded = this.#plainMembers === 0 && this.#endMs < this.#clock.wallMs();
    return hasEnded ? [`${upgradeEndTrait}${Math.floor(this.#endMs)}`] : [];
  }

  onLink({ kind, link: { peer, isEncrypted } }: LinkEvent): void {
    if (peer.role !== 'peer') return;
    if (isEncrypted !== true) {
      this.#plainMembers += kind === 'up' ? 1 : -1;
      this.#endMs = this.#clock.wallMs() + plainMemberGraceMs;
    } else if (kind === 'up') {
      const trait = [...peer.capabilities].find((one) => one.startsWith(upgradeEndTrait));
      if (trait !== undefined) this.#endMs = Math.min(this.#endMs, Number(trait.slice(upgradeEndTrait.length)));
    }
  }
}
