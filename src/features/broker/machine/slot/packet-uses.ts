/**
 * Gives each QoS 2 message of a persistent session an id that survives a reconnect to another node, so that the device
 * gateway recognizes a resent message. A packet identifier is not enough, because the client reuses it after each
 * PUBREL, which _releases_ it. So the id also includes how often that identifier was released.
 *
 * These counters are stored in the session's _slot_, its partition of the cluster's sessions. The node of the
 * connection gets a copy when the session opens, and then counts each release too.
 */
import type { Sliced } from '../../../../base/time/slices.ts';
import { encode } from './layout.ts';
import { keyPrefixes, type PacketUses, recordLayouts } from './records.ts';
import type { SlotJournal } from './slot-journal.ts';
import type { SlotRecords } from './slot-records.ts';

/**
 * Number of release counters per session. Identifiers that differ by a multiple of this, such as 1 and 65, share a
 * counter. If both are in flight, the release of one changes the id of the other, whose resend is then not recognized.
 */
const counterCount = 64;

/** Returns the counters after a PUBREL. The slot and the node of the connection MUST both count each one. */
export function countRelease({ session, counts }: PacketUses, packetId: number): PacketUses {
  const next = Array.from(
    { length: counterCount },
    (_, at) => (counts[at] ?? 0) + Number(at === packetId % counterCount),
  );
  return { session, counts: next };
}

/**
 * Returns a deduplication id for the QoS 2 message that currently has this packet identifier. A resend gets the same id
 * on any node, even if the slot never received the first attempt. The next message with this identifier gets another
 * id, because a PUBREL lies between them.
 */
export function toMessageId({ session, counts }: PacketUses, packetId: number): string {
  return `${session} ${packetId} ${counts[packetId % counterCount] ?? 0}`;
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
   * Returns the counters for a connection of a persistent session, or `undefined` unless replication is strict. Only
   * strict replication guarantees that a slot never has two owners, whose counters would differ.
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
