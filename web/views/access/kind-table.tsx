import type { ComponentChildren, VNode } from 'preact';
import { useMemo } from 'preact/hooks';
import { address } from '../../data/addresses.ts';
import { useApi } from '../../data/api.ts';
import { linkTo, parameter, viewName } from '../../data/routing.ts';
import { Card, Link, NextStep, Show } from '../../ui/basics.tsx';
import { type Column, Pages, Table } from '../../ui/table.tsx';
import { tryParseYaml, splitId } from '../resources/resource-form.ts';
import { DeleteResource } from '../resources/resource-page.tsx';

/** One resource as a row of `KindTable`. */
export interface KindRow extends ReturnType<typeof splitId> {
  readonly id: string;
  /** The parsed document of the resource. */
  readonly value: unknown;
}

interface KindTableProps {
  readonly kind: string;
  readonly title: string;
  readonly note: string;
  readonly empty: string;
  readonly columns: readonly Column<KindRow>[];
  readonly mayChange: boolean;
  /** Returns the confirmation message for deleting the resource. */
  readonly question: (row: KindRow) => string;
  /** Returns further buttons for a row, which are shown before Edit and Delete. */
  readonly actions?: (row: KindRow) => ComponentChildren;
}

/**
 * Lists the resources of one kind, with buttons to add, edit and delete them. A resource is a YAML document that the
 * cluster stores under the id `kind/name`, such as `account/ann`. The console uses this table for accounts, roles and
 * tenants.
 */
export function KindTable({ kind, title, note, empty, columns, mayChange, question, actions }: KindTableProps): VNode {
  const cursorParameter = `after-${kind}`;
  const loaded = useApi(address('resources', { filter: kind, after: parameter(cursorParameter), limit: 50 }), 5000);
  const rows = useMemo(
    () =>
      loaded.data?.rows.map(({ id, text }): KindRow => Object.assign(splitId(id), { id, value: tryParseYaml(text) })) ??
      [],
    [loaded.data],
  );
  const add = mayChange && (
    <a class="button primary" href={linkTo(viewName(), { new: kind })}>
      New {kind}
    </a>
  );
  const toActions = (row: KindRow): VNode => (
    <span class="row">
      {actions?.(row)}
      <a class="button" href={linkTo(viewName(), { id: row.id })}>
        Edit
      </a>
      <DeleteResource id={row.id} question={question(row)} />
    </span>
  );
  return (
    <Card title={title} note={note} tools={add}>
      <Show of={loaded}>
        {({ hasMore }) => (
          <>
            {rows.length === 0 ? (
              <NextStep text={empty} />
            ) : (
              <Table
                name={title}
                rows={rows}
                keyOf={({ id }) => id}
                columns={[
                  ['Name', ({ id, name }) => <Link of={name} href={linkTo(viewName(), { id })} />],
                  rows.some(({ tenant }) => tenant !== undefined) && ['Tenant', ({ tenant }) => tenant],
                  ...columns,
                  mayChange && ['Actions', toActions, 'right'],
                ]}
              />
            )}
            <Pages by={cursorParameter} next={hasMore ? rows.at(-1)?.id : undefined} />
          </>
        )}
      </Show>
    </Card>
  );
}
