/** The note of a removal names the terms that the removing node knew. So a replica that has missed it can tell old records from later ones. */
import {
  type ConfirmedMark,
  findConfirmedEnd,
  findFork,
  findTerm,
  replicasOfTerm,
  isTailUnconfirmed,
  type Term,
  type TermHistory,
} from './term-history.js';

/** Each node keeps thousands of notes, so each has only the newest terms, and the beginnings of their ids. */
const termsMax = 64;
const idLength = 8;

type NotedTerm = readonly [id: string, number: number, first: number, leader: string];

/** The first item is 1 if the records of the last term needed the removing node for their receipts. */
type NotedHistory = readonly [isReplica: 0 | 1, ...terms: NotedTerm[]];

/** The text for `Removal.history`. */
export function termsToHistory(terms: readonly Term[], remover: string): string {
  const isReplica = terms.slice(-1).flatMap(replicasOfTerm).includes(remover);
  const noted = terms
    .slice(-termsMax)
    .map(({ id, number, first, home: leader }): NotedTerm => [cut(id), number, first, leader]);
  return JSON.stringify([isReplica ? 1 : 0, ...noted] satisfies NotedHistory);
}

/** True if a replica has records that may have got a receipt, and that the removing node never saw. `undefined` if the note does not reach back so far. */
export function hasUnseenRecords(
  { terms, next }: TermHistory,
  history: string,
  confirmed?: ConfirmedMark,
): boolean | undefined {
  const seen = readHistory(history);
  const [oldest] = seen?.terms ?? [];
  if (seen === undefined || oldest === undefined) return undefined;
  const own = { terms: terms.map((term) => Object.assign({}, term, { id: cut(term.id) })), next };
  const last = findTerm(terms, next - 1);
  const fork = findFork(own, seen);
  if (last === undefined || fork >= next) return false;
  if (last.number < oldest.number) return undefined;
  // A term without records counts too: it confirms those that waited, and the mark follows seconds later.
  return !isTailUnconfirmed(own, seen) || fork < findConfirmedEnd({ terms, next }, confirmed);
}

/** The id with which a stream goes on after a removal that it has missed. Its replicas come to the same one without asking each other. */
export function toNextId(id: string): string {
  return BigInt.asUintN(128, BigInt(`0x${id}`) + 1n)
    .toString(16)
    .padStart(32, '0');
}

function cut(id: string): string {
  return id.slice(0, idLength);
}

function readHistory(text: string): TermHistory | undefined {
  const parsed: unknown = JSON.parse(text);
  if (!isNotedHistory(parsed)) return undefined;
  const [isReplica, ...noted] = parsed;
  const terms = noted.map(([id, number, first, leader]) => ({ id, number, first, home: leader }));
  return { terms, next: isReplica === 1 ? Infinity : (terms.at(-1)?.first ?? 1) };
}

function isNotedHistory(value: unknown): value is NotedHistory {
  return Array.isArray(value) && value.slice(1).every((term) => Array.isArray(term));
}
