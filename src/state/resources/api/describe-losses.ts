import type { ResourceChange } from '../api.ts';

/** Describes the data that a change deletes, for the command line and the console. */
export function describeLosses({ deletes = [], undoUntilMs, undoBy }: ResourceChange): readonly string[] {
  const undoMethod = undoBy === 'apply' ? 'applying the earlier limits' : 'a rollback';
  const undo =
    undoUntilMs === undefined
      ? 'this cannot be undone'
      : `${undoMethod} within a day undoes this, unless a disk runs low`;
  return deletes.map((text) => `deletes ${text}; ${undo}`);
}
