import { countSteps, type Sliced } from '../../../../base/time/slices.js';
import { charactersPerSlice, escapeInSlices } from '../values.js';
import { weighCell } from './cells.js';
import type { Cell } from './database.js';

/** Writes a cell in place of each `?` of a statement for MySQL, which MUST have no other `?`. `escape` is that of the driver, and puts a text in quotes. */
export function* fillStatement(sql: string, cells: readonly Cell[], escape: (cell: Cell) => string): Sliced<string> {
  const isFull = countSteps(charactersPerSlice);
  const parts: string[] = [];
  let filled = '';
  let from = 0;
  for (const cell of cells) {
    const to = sql.indexOf('?', from);
    parts.push(sql.slice(from, to));
    from = to + 1;
    if (typeof cell !== 'string' || cell.length <= charactersPerSlice) parts.push(escape(cell));
    else parts.push("'", yield* escapeInSlices(cell, (piece) => escape(piece).slice(1, -1)), "'");
    if (!isFull(weighCell(cell))) continue;
    // The result of the driver has an object for each escaped character, until it is joined.
    filled += parts.splice(0).join('');
    yield;
  }
  return filled + parts.join('') + sql.slice(from);
}
