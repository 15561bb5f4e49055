import type { VNode } from 'preact';
import type { SessionInfo } from '../../src/console/access/session-answers.js';
import type { WeakPoint } from '../../src/host/concerns.js';
import { address } from '../data/addresses.js';
import { useApi } from '../data/api.js';
import { Card } from '../ui/basics.js';
import { Table } from '../ui/table.js';

/** What one failure can lose. It follows from the setup and not from a fault, so it does not count as a problem. */
export function WeakPoints({ session: { view, modules } }: { session: SessionInfo }): VNode | null {
  const isKnown = view.includes('resources') && modules.includes('resources');
  const reports = useApi(isKnown ? address('resources/status', { revision: 0 }) : undefined, 30_000);
  // Several nodes name the same one.
  const rows = new Map(
    (reports.data ?? []).flatMap(({ weakPoints = [] }) => weakPoints).map((one) => [keyOf(one), one]),
  );
  if (rows.size === 0) return null;
  return (
    <Card title="What one failure can lose">
      <Table<WeakPoint>
        name="What one failure can lose"
        rows={[...rows.values()]}
        keyOf={keyOf}
        columns={[
          ['Data', ({ subject }) => subject],
          ['Why', ({ message }) => message, 'wide'],
          ['Remedy', ({ remedy }) => remedy, 'wide'],
        ]}
      />
    </Card>
  );
}

function keyOf({ subject, message }: WeakPoint): string {
  return `${subject}\n${message}`;
}
