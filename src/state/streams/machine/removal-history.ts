/**
 * Decides whether a replica that missed the removal of its stream may delete its records. It may have acknowledged
 * records meanwhile, for example on the other side of a network partition, and those must not be lost.
 *
 * A _term_ is a period with one leader and the same followers. A removed stream leaves a tombstone, whose _history_
 * lists the terms that the removing node knew. By comparing them with its own, the replica can tell which of its
 * records that node never saw.
 */
import {
  type ConfirmedMark,
  findConfirmedEnd,
  findFork,
  findTerm,
  replicasOfTerm,
  isTailUnconfirmed,
  type Term,
  type TermHistory,
} from './term-history.ts';

/**
 * Maximum number of terms in a tombstone. Each node stores thousands of tombstones, so each has only the newest terms,
 * and only prefixes of their ids.
 */
const termsMax = 64;
const idLength = 8;

/** A term in a tombstone: its shortened id, its number, the sequence of its first record, and its leader. */
type EncodedTerm = readonly [id: string, number: number, first: number, leader: string];

/**
 * The encoded history. `isReplica` is 1 if the removing node was a replica in the last term, so that no record of that
 * term was acknowledged without it.
 */
type EncodedHistory = readonly [isReplica: 0 | 1, ...terms: EncodedTerm[]];

/** Encodes terms as the string for `Removal.history`. */
export function termsToHistory(terms: readonly Term[], remover: string): string {
  const isReplica = terms.slice(-1).flatMap(replicasOfTerm).includes(remover);
  const encodedTerms = terms
    .slice(-termsMax)
    .map(({ id, number, first, home: leader }): EncodedTerm => [shortenId(id), number, first, leader]);
  return JSON.stringify([isReplica ? 1 : 0, ...encodedTerms] satisfies EncodedHistory);
}

/**
 * True if a replica has records that may have been acknowledged, and that the removing node never saw. `undefined` if
 * the tombstone does not reach back far enough to tell.
 *
 * The first argument is the replica's log: its terms, and the sequence after its last record. `history` comes from the
 * tombstone. `confirmed` marks how far the replica knows that writers have got receipts for its records.
 */
export function hasUnseenRecords(
  { terms, next }: TermHistory,
  history: string,
  confirmed?: ConfirmedMark,
): boolean | undefined {
  const removerLog = readHistory(history);
  const [oldest] = removerLog?.terms ?? [];
  if (removerLog === undefined || oldest === undefined) return undefined;
  const replicaLog = { terms: terms.map((term) => Object.assign({}, term, { id: shortenId(term.id) })), next };
  const lastRecordTerm = findTerm(terms, next - 1);
  // The *fork* is the first sequence at which the two logs differ. The replica's records from there on are its tail.
  const fork = findFork(replicaLog, removerLog);
  if (lastRecordTerm === undefined || fork >= next) return false;
  if (lastRecordTerm.number < oldest.number) return undefined;
  // The tail counts as acknowledged in two cases. First, if the terms cannot prove that it was not. Second, if the
  // replica's `confirmed` mark reaches into it.
  //
  // The first test uses all terms that the replica has reached, even a last one without records. The start of a term
  // acknowledges the records that were waiting, and the mark, which is stored only seconds later, may not show that
  // yet.
  return !isTailUnconfirmed(replicaLog, removerLog) || fork < findConfirmedEnd({ terms, next }, confirmed);
}

/**
 * The id under which a stream continues after a removal that it missed. It is derived from the old id, so all replicas
 * agree on it without coordination.
 */
export function toNextId(id: string): string {
  return BigInt.asUintN(128, BigInt(`0x${id}`) + 1n)
    .toString(16)
    .padStart(32, '0');
}

function shortenId(id: string): string {
  return id.slice(0, idLength);
}

/**
 * Decodes the terms of the removing node. The tombstone does not say where that node's log ended (`next`), so this
 * assumes a value. If the node was a replica in the last term, it had every acknowledged record of that term, so `next`
 * is infinite. Otherwise it is assumed to have had no record of that term.
 */
function readHistory(text: string): TermHistory | undefined {
  const parsed: unknown = JSON.parse(text);
  if (!isEncodedHistory(parsed)) return undefined;
  const [isReplica, ...encodedTerms] = parsed;
  const terms = encodedTerms.map(([id, number, first, leader]) => ({ id, number, first, home: leader }));
  return { terms, next: isReplica === 1 ? Infinity : (terms.at(-1)?.first ?? 1) };
}

function isEncodedHistory(value: unknown): value is EncodedHistory {
  return Array.isArray(value) && value.slice(1).every((term) => Array.isArray(term));
}
