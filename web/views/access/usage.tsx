import type { VNode } from 'preact';
import type { QuotaUse } from '../../../src/host/tenant-part.ts';
import { usageToCells } from '../../../src/state/resources/tenants/usage-days.ts';
import { address } from '../../data/addresses.ts';
import { useApi } from '../../data/api.ts';
import type { ViewProps } from '../../data/cluster.ts';
import { bytesToText, numberToText } from '../../data/format.ts';
import { parameter } from '../../data/routing.ts';
import { saveFile } from '../../data/save-file.ts';
import { Bar, Card, Missing, Show } from '../../ui/basics.tsx';
import { Filter } from '../../ui/forms.tsx';
import { Table } from '../../ui/table.tsx';

/** Maximum number of rows in the usage table. The CSV export has all rows. */
const shownRowsMax = 200;

/**
 * Shows the quotas and daily usage of a tenant, which is a customer who shares the cluster. A tenant's user sees that
 * tenant. An operator of the cluster chooses one with the URL parameter `of`, or sees the usage of all.
 */
export function Usage({ session }: Pick<ViewProps, 'session'>): VNode {
  const name = session.tenant ?? parameter('of');
  return (
    <>
      {name !== '' && <Quotas name={name} />}
      <DailyUsage name={name} isOperator={session.tenant === undefined} />
    </>
  );
}

function Quotas({ name }: { name: string }): VNode {
  const loaded = useApi(address('tenants/quotas', { name }), 10_000);
  return (
    <Card title={`Quotas of ${name}`} note="A quota that holds on each node shows the node with the highest use.">
      <Show of={loaded}>
        {({ rows, missing }) => (
          <>
            <Missing nodes={missing.map(({ node }) => node)} />
            <Table
              name="Quotas"
              rows={rows}
              columns={[
                ['Quota', ({ quota }) => quota],
                ['Limit', (row) => amountToText(row, row.limit), 'right'],
                [
                  'Used',
                  (row) =>
                    row.used !== undefined && <Bar share={row.used / row.limit} text={amountToText(row, row.used)} />,
                ],
                ['Node', ({ node }) => node],
              ]}
            />
          </>
        )}
      </Show>
    </Card>
  );
}

function amountToText({ unit }: QuotaUse, amount: number): string {
  return unit === 'bytes' ? bytesToText(amount) : numberToText(amount);
}

/**
 * The usage for each day. An empty `name` selects all tenants. The counts lack the nodes in `missing`, which did not
 * respond, and those in `lost`, which are gone for good.
 */
function DailyUsage({ name, isOperator }: { name: string; isOperator: boolean }): VNode {
  const loaded = useApi(address('tenants/usage', { name, from: parameter('from'), to: parameter('to') }), 60_000);
  const { data } = loaded;
  const save = data !== undefined && (
    <button
      type="button"
      onClick={() =>
        saveFile(
          `usage-${data.from}-${data.to}.csv`,
          usageToCells(data.rows).map((cells) => `${cells.join(',')}\n`),
        )
      }
    >
      Save as CSV
    </button>
  );
  const fields = [
    ...(isOperator ? [{ name: 'of', label: 'Tenant', hint: 'all' }] : []),
    { name: 'from', label: 'First day', hint: data?.from ?? '' },
    { name: 'to', label: 'Last day', hint: data?.to ?? '' },
  ];
  return (
    <Card title="Usage" note="Days are in UTC. Devices and storage are the highest values of the day." tools={save}>
      <Filter fields={fields} button="Show" />
      <Show of={loaded}>
        {({ rows, missing, lost }) => (
          <>
            <Missing nodes={[...missing.map(({ node }) => node), ...lost]} />
            <Table
              name="Usage"
              rows={rows.toSorted((left, right) => right.day.localeCompare(left.day)).slice(0, shownRowsMax)}
              empty="Nothing was used on these days."
              columns={[
                ['Day', ({ day }) => day],
                isOperator && ['Tenant', ({ tenant }) => tenant],
                ['Messages in', ({ messagesIn }) => numberToText(messagesIn), 'right'],
                ['Bytes in', ({ bytesIn }) => bytesToText(bytesIn), 'right'],
                ['Messages out', ({ messagesOut }) => numberToText(messagesOut), 'right'],
                ['Bytes out', ({ bytesOut }) => bytesToText(bytesOut), 'right'],
                ['Connections', ({ connections }) => numberToText(connections), 'right'],
                ['Connected hours', ({ connectedSeconds }) => numberToText(connectedSeconds / 3600), 'right'],
                ['Devices', ({ devices }) => numberToText(devices), 'right'],
                ['Storage', ({ storageBytes }) => bytesToText(storageBytes), 'right'],
              ]}
            />
            {rows.length > shownRowsMax && (
              <footer class="muted">There are older rows. The CSV file has them all.</footer>
            )}
          </>
        )}
      </Show>
    </Card>
  );
}
