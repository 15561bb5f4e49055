import type { VNode } from 'preact';
import { address } from '../data/addresses.ts';
import { useApi } from '../data/api.ts';
import { numberToText, timeToText } from '../data/format.ts';
import { Badge, Card, Show, Text } from '../ui/basics.tsx';
import { Table } from '../ui/table.tsx';

/**
 * The card of the Nodes page that lists the edges, the remote sites that connect to this cluster. Renders nothing if no
 * edge has ever connected.
 */
export function Edges(): VNode | null {
  const loaded = useApi(address('edges'), 5000);
  if (loaded.error === undefined && (loaded.data ?? []).length === 0) return null;
  return (
    <Card title="Edges" note="The backlog and the devices are those of the last contact.">
      <Show of={loaded}>
        {(edges) => (
          <Table
            name="Edges"
            rows={edges}
            keyOf={({ edge }) => edge}
            columns={[
              ['Edge', ({ edge }) => edge],
              ['Line', ({ state }) => <Badge of={state} />],
              ['Last contact', ({ lastSeenMs }) => timeToText(lastSeenMs)],
              ['Backlog', ({ backlog }) => numberToText(backlog), 'right'],
              ['Release', ({ release }) => <Text of={release ?? 'unknown'} />],
              ['Devices', ({ devices }) => numberToText(devices), 'right'],
            ]}
          />
        )}
      </Show>
    </Card>
  );
}
