import { countSteps, type Sliced } from '../../../../base/time/slices.ts';
import { charactersPerSlice, escapeInSlices } from '../values.ts';
import { weighCell } from './cells.ts';
import type { Cell } from './database.ts';

/**
 * Replaces each `?` of a MySQL statement with a cell (a parameter value). The driver would do that without pausing, and
 * block the event loop for a large statement. The statement MUST have no other `?`. `escape` is the driver's function,
 * which also puts quotes around a string.
 */
export function* fillStatement(sql: string, cells: readonly Cell[], escape: (cell: Cell) => string): Sliced<string> {
  const isSliceUsedUp = countSteps(charactersPerSlice);
  const parts: string[] = [];
  let filled = '';
  let from = 0;
  for (const cell of cells) {
    const to = sql.indexOf('?', from);
    parts.push(sql.slice(from, to));
    from = to + 1;
    if (typeof cell !== 'string' || cell.length <= charactersPerSlice) parts.push(escape(cell));
    else parts.push("'", yield* escapeInSlices(cell, (chunk) => escape(chunk).slice(1, -1)), "'");
    if (!isSliceUsedUp(weighCell(cell))) continue;
    // Join now, because the driver's result holds an object for each escaped character until it is flattened.
    filled += parts.splice(0).join('');
    yield;
  }
  return filled + parts.join('') + sql.slice(from);
}
