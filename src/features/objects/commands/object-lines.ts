/** Formats the output of `scalebus objects`. A slot is a group of keys that moves between nodes as a whole. */
import pc from 'picocolors';
import { timeToText } from '../../../base/date-text.ts';
import type { ObjectInfo, TypeInfo } from '../object-info.ts';

/** A type with the node that has reported it. */
export type TypeRow = TypeInfo & { readonly node: string };

/**
 * Formats a type on one node. `moving`, `incomplete` and `partial` count slots: those that are changing their owner,
 * that lack an in-sync replica, and that may have lost state.
 */
export function rowToLine(row: TypeRow): string {
  const { type, node, records, loaded, owned, slots, copies, moving, incomplete, partial } = row;
  const notes = Object.entries({ moving, 'without an in-sync replica': incomplete, partial })
    .filter(([, count]) => count > 0)
    .map(([what, count]) => pc.yellow(`, ${count} ${what}`));
  return `${pc.cyan(type)} on ${node}: ${records} stored, ${loaded} loaded; owns ${owned} of ${slots} slots${notes.join('')}; copies ${copies}`;
}

/** Formats where an object is, and why. */
export function objectToLines({ slot, owner, copy, ranked, state, stored }: ObjectInfo): readonly string[] {
  const reasons = {
    placed: 'the first one owns it',
    moving: 'it moves to the first one',
    'taking-over': 'a node is taking it over',
    'no-nodes': 'no node can own it',
  };
  const size = stored === undefined ? 'nothing' : `${stored.bytes} bytes`;
  return [
    `owner     ${pc.cyan(owner ?? 'none')}`,
    `copy      ${copy ?? 'none'}`,
    `why       the key is in slot ${slot}, which prefers the nodes ${ranked.join(', ')}; ${reasons[state]}`,
    `stored    ${owner === undefined ? 'unknown' : size}`,
    ...(stored?.outbox === undefined ? [] : [`outbox    ${stored.outbox} not delivered yet`]),
    ...(stored?.reminders ?? []).map(
      ({ name, atMs, failures }) =>
        `reminder  ${name} at ${timeToText(atMs)}${failures > 0 ? `, failures: ${failures}` : ''}`,
    ),
  ];
}
