/**
 * Keeps a long request from another broker from blocking the event loop. The request has numbered commands for several
 * _slots_, which are the partitions of the MQTT sessions that this node owns. `OwnedSlots` applies them in _parts_, one
 * per turn of the event loop. The reply confirms only the slots that have stored every part.
 */
import type { SlotResponse, CommandsRequest, PeerReply } from '../machine/slot/commands.ts';

/** The result of applying as many commands of a request as fit into one turn of the event loop. */
export interface ServedPart<Slot> {
  /** One response for each command that was applied. */
  readonly answers: readonly SlotResponse[];
  /** The slots that received these commands. */
  readonly served: readonly Slot[];
  /** Resolves with the indexes of the served slots whose changes are stored. */
  readonly confirmed: Promise<readonly number[]>;
}

/** The callbacks with which `serveInParts` serves one request. */
export interface PartServer<Slot> {
  serve(request: CommandsRequest): ServedPart<Slot>;
  /** True if the slot is still served, and has not been reloaded from its records. */
  isCurrent(slot: Slot): boolean;
  awaitTurn(): Promise<void>;
}

/**
 * Maximum number of parts per request. The sender then gets its response and resends the remaining commands, which
 * bounds the unconfirmed writes.
 */
const partsMax = 8;

/**
 * Serves a request over several turns of the event loop, and waits for the confirmations only at the end. The first
 * part runs synchronously. A slot that has missed a part receives no later one, because it would then treat the missed
 * commands as duplicates.
 */
export async function serveInParts<Slot extends { readonly index: number }>(
  request: CommandsRequest,
  server: PartServer<Slot>,
): Promise<PeerReply> {
  const first = server.serve(request);
  let { answers, served } = first;
  const later: Promise<readonly number[]>[] = [];
  while (answers.length < request.commands.length && later.length < partsMax - 1) {
    await server.awaitTurn();
    const slots = served.filter((slot) => server.isCurrent(slot)).map(({ index }) => index);
    const part = server.serve({ ...request, slots, commands: request.commands.slice(answers.length) });
    [answers, served] = [answers.concat(part.answers), part.served];
    later.push(part.confirmed);
  }
  let confirmed = await first.confirmed;
  for (const next of later) {
    const alsoConfirmed = new Set(await next);
    confirmed = confirmed.filter((index) => alsoConfirmed.has(index));
  }
  return { confirmed, answers };
}
