import type { ComponentChildren, VNode } from 'preact';
import { useRef } from 'preact/hooks';
import { numberToText, toVisible } from '../data/format.ts';
import { linkWith, parameter } from '../data/routing.ts';
import { Text } from './basics.tsx';

/**
 * A table column. The kind `right` is for numbers and buttons, and `wide` takes the remaining space. Other columns do
 * not wrap while they are short.
 */
export type Column<T> = readonly [title: string, read: (row: T) => ComponentChildren, kind?: 'right' | 'wide'];

interface TableProps<T> {
  readonly name: string;
  readonly rows: readonly T[];
  readonly columns: readonly (Column<T> | false)[];
  /** Identifies a row, so that the focus and an open dialog stay with it when rows move. */
  readonly keyOf?: (row: T) => string | number;
  /**
   * Freezes the row order while the table is hovered or focused, so that a click hits the intended row. Requires
   * `keyOf`.
   */
  readonly keepsOrder?: boolean;
  readonly empty?: string;
  /** Adds a checkbox to each row. Requires `keyOf`. */
  readonly selection?: Selection;
}

/** The keys of the selected rows, including those on other pages. */
interface Selection {
  readonly keys: ReadonlySet<string>;
  readonly onChange: (keys: ReadonlySet<string>) => void;
}

/** A table with a header. Strings in its cells are treated as untrusted. */
export function Table<T>({
  name,
  rows: inputRows,
  columns,
  keyOf,
  keepsOrder = false,
  empty = 'None.',
  selection,
}: TableProps<T>): VNode {
  const box = useRef<HTMLDivElement>(null);
  // The position of each row in the last render, by key. New rows go last while the order is frozen.
  const positions = useRef(new Map<unknown, number>());
  const positionOf = (row: T): number => positions.current.get(keyOf?.(row)) ?? positions.current.size;
  const isOrderFrozen = keepsOrder && box.current?.matches(':hover, :focus-within') === true;
  const rows = isOrderFrozen ? inputRows.toSorted((left, right) => positionOf(left) - positionOf(right)) : inputRows;
  if (keepsOrder) positions.current = new Map(rows.map((row, index) => [keyOf?.(row), index]));
  if (rows.length === 0) return <p class="empty">{empty}</p>;
  const keyedColumns = withKeys(columns.filter((column) => column !== false));
  const keys = selection === undefined ? [] : rows.map((row) => String(keyOf?.(row)));
  // On a phone, rows with controls wrap. Some browsers then drop the table's implicit ARIA roles, so they are set
  // explicitly.
  const wrapsRows = selection !== undefined || keyedColumns.some(([, [title]]) => title === 'Actions');
  const role = <Role,>(roleName: Role): Role | undefined => (wrapsRows ? roleName : undefined);
  return (
    <div ref={box} class={wrapsRows ? 'table stacks' : 'table'} tabIndex={0} role="group" aria-label={name}>
      <table aria-label={name} role={role('table')}>
        <thead>
          <tr role={role('row')}>
            {selection !== undefined && (
              <td class="select all" role={role('cell')}>
                <Checkbox label="Select all on this page" keys={keys} selection={selection} />
              </td>
            )}
            {keyedColumns.map(([key, [title, , kind]]) => (
              <th key={key} scope="col" class={kind} role={role('columnheader')}>
                {toVisible(title, 60)}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {rows.map((row, index) => (
            <tr key={keyOf?.(row) ?? index} role={role('row')}>
              {selection !== undefined && (
                <td class="select" role={role('cell')}>
                  <Checkbox label={`Select ${keys[index]}`} keys={keys.slice(index, index + 1)} selection={selection} />
                </td>
              )}
              {keyedColumns.map(([key, [title, read, kind]]) => (
                <td key={key} class={kind} role={role('cell')} data-title={toVisible(title, 60)}>
                  <div>{toCell(read(row))}</div>
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}

/** Gives each column a unique key. Titles may come from a device model, so two columns can have the same title. */
function withKeys<T>(columns: readonly Column<T>[]): readonly (readonly [key: string, column: Column<T>])[] {
  return columns.map((column, at) => {
    const earlier = columns.slice(0, at).filter(([title]) => title === column[0]);
    return [`${earlier.length} ${column[0]}`, column];
  });
}

function Checkbox({ label, keys, selection }: { label: string; keys: readonly string[]; selection: Selection }): VNode {
  const count = keys.filter((key) => selection.keys.has(key)).length;
  const toggle = (): void => {
    const next = new Set(selection.keys);
    for (const key of keys) {
      if (count === keys.length) next.delete(key);
      else next.add(key);
    }
    selection.onChange(next);
  };
  return (
    <input
      type="checkbox"
      aria-label={toVisible(label)}
      checked={count === keys.length}
      indeterminate={count > 0 && count < keys.length}
      onChange={toggle}
    />
  );
}

function toCell(value: ComponentChildren): ComponentChildren {
  if (value === undefined || value === '') return <span class="muted">–</span>;
  if (typeof value === 'string') return <Text of={value} max={300} />;
  return typeof value === 'number' ? numberToText(value) : value;
}

/** Pagination links, which store the cursor in the URL parameter `by`. */
export function Pages({ next, by = 'after' }: { next: string | undefined; by?: string }): VNode | null {
  if (next === undefined && parameter(by) === '') return null;
  return (
    <footer class="row">
      {parameter(by) !== '' && (
        <a class="button" href={linkWith({ [by]: '' })}>
          First page
        </a>
      )}
      {next !== undefined && (
        <a class="button" href={linkWith({ [by]: next })}>
          Next page
        </a>
      )}
    </footer>
  );
}
