/**
 * Gives each QoS 2 message of a persistent session an id that survives a reconnect to another node, so that a resent
 * device message is recognized. A packet identifier is not enough, because the client reuses it after each PUBREL. So
 * the id also includes how often that identifier was released. The counters are stored in the session's _slot_, its
 * partition of the cluster's sessions, and the node of the connection keeps its own in step.
 */
import type { Sliced } from '../../../../base/time/slices.js';
import { encode } from './layout.js';
import { keyPrefixes, type PacketUses, recordLayouts } from './records.js';
import type { SlotJournal } from './slot-journal.js';
import type { SlotRecords } from './slot-records.js';

/**
 * Number of release counters. Identifiers that differ by a multiple of this share a counter. If two of them are in
 * flight, a resend of the later one can get a different id.
 */
const groupCount = 64;

/** Returns the counters after a PUBREL. The slot and the node of the connection MUST both count each one. */
export function countRelease({ session, counts }: PacketUses, packetId: number): PacketUses {
  const next = Array.from({ length: groupCount }, (_, at) => (counts[at] ?? 0) + Number(at === packetId % groupCount));
  return { session, counts: next };
}

/**
 * Returns a deduplication id for the QoS 2 message that currently has this packet identifier. A resend gets the same id
 * on any node, even if the slot never received the first attempt. The next message with this identifier gets another
 * id, because a PUBREL lies between them.
 */
export function nameMessage({ session, counts }: PacketUses, packetId: number): string {
  return `${session} ${packetId} ${counts[packetId % groupCount] ?? 0}`;
}

/**
 * Counts how often the stored sessions of a slot have used their packet identifiers. The counters are written together
 * with the `open` and with each release.
 */
export class SlotPacketUses {
  readonly #journal: SlotJournal;
  readonly #byClient = new Map<string, PacketUses>();

  constructor(journal: SlotJournal) {
    this.#journal = journal;
  }

  load(records: SlotRecords, isStored: (clientId: string) => boolean): Sliced<void> {
    return this.#journal.read(records, 'uses', recordLayouts.uses, (uses, clientId) => {
      if (isStored(clientId)) this.#byClient.set(clientId, uses);
      else this.#journal.write(keyPrefixes.uses + clientId, undefined);
    });
  }

  /**
   * Returns the counters for a connection of a stored session. Returns `undefined` unless replication is strict.
   * Without that, a broker of an earlier release may take part, which would not count the releases.
   */
  open(clientId: string, connection: string): PacketUses | undefined {
    if (this.#journal.host.isStrict?.() !== true) return undefined;
    // The id of the first connection identifies the session from then on.
    if (!this.#byClient.has(clientId)) this.#save(clientId, { session: connection, counts: [] });
    return this.#byClient.get(clientId);
  }

  onRelease(clientId: string, packetId: number): void {
    const uses = this.#byClient.get(clientId);
    if (uses !== undefined) this.#save(clientId, countRelease(uses, packetId));
  }

  end(clientId: string): void {
    if (this.#byClient.delete(clientId)) this.#journal.write(keyPrefixes.uses + clientId, undefined);
  }

  #save(clientId: string, uses: PacketUses): void {
    this.#byClient.set(clientId, uses);
    this.#journal.write(keyPrefixes.uses + clientId, encode(recordLayouts.uses, uses));
  }
}
