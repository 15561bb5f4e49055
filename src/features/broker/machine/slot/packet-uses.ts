import type { Sliced } from '../../../../base/time/slices.js';
import { encode } from './layout.js';
import { keyMarks, type PacketUses, recordLayouts } from './records.js';
import type { SlotJournal } from './slot-journal.js';
import type { SlotRecords } from './slot-records.js';

/** Identifiers that differ by a multiple of this share a count. If both are in flight, the later one loses its name at a repetition. */
const groupCount = 64;

/** The uses after a PUBREL. The slot and the node of the connection MUST both count each one. */
export function countRelease({ session, counts }: PacketUses, packetId: number): PacketUses {
  const next = Array.from({ length: groupCount }, (_, at) => (counts[at] ?? 0) + Number(at === packetId % groupCount));
  return { session, counts: next };
}

/**
 * Names the QoS 2 message that has a packet identifier now. A repetition gets the same name at any node, also if the slot never got the first try.
 * The next message with this identifier gets another name, because a PUBREL lies between them.
 */
export function nameMessage({ session, counts }: PacketUses, packetId: number): string {
  return `${session} ${packetId} ${counts[packetId % groupCount] ?? 0}`;
}

/** The uses of the packet identifiers of the stored sessions in a slot. They are written together with the opening and with each release. */
export class SlotPacketUses {
  readonly #journal: SlotJournal;
  readonly #all = new Map<string, PacketUses>();

  constructor(journal: SlotJournal) {
    this.#journal = journal;
  }

  load(records: SlotRecords, isStored: (clientId: string) => boolean): Sliced<void> {
    return this.#journal.read(records, 'uses', recordLayouts.uses, (uses, clientId) => {
      if (isStored(clientId)) this.#all.set(clientId, uses);
      else this.#journal.write(keyMarks.uses + clientId, undefined);
    });
  }

  /** The uses for the connection of a stored session. `undefined` while a broker of an earlier release may take part, which would count nothing. */
  open(clientId: string, connection: string): PacketUses | undefined {
    if (this.#journal.host.isStrict?.() !== true) return undefined;
    if (!this.#all.has(clientId)) this.#save(clientId, { session: connection, counts: [] });
    return this.#all.get(clientId);
  }

  onRelease(clientId: string, packetId: number): void {
    const uses = this.#all.get(clientId);
    if (uses !== undefined) this.#save(clientId, countRelease(uses, packetId));
  }

  end(clientId: string): void {
    if (this.#all.delete(clientId)) this.#journal.write(keyMarks.uses + clientId, undefined);
  }

  #save(clientId: string, uses: PacketUses): void {
    this.#all.set(clientId, uses);
    this.#journal.write(keyMarks.uses + clientId, encode(recordLayouts.uses, uses));
  }
}
