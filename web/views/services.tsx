import type { VNode } from 'preact';
import type { ServiceInstance } from '../../src/cluster/rpc/api.ts';
import { address } from '../data/addresses.ts';
import { useApi } from '../data/api.ts';
import { Card, Code, Show } from '../ui/basics.tsx';
import { Table } from '../ui/table.tsx';

/** The Services page. It lists the services of applications separately from the built-in ones. */
export function Services(): VNode {
  const loaded = useApi(address('services'), 10_000);
  return (
    <Show of={loaded}>
      {(all) => (
        <>
          <List
            title="Services of programs"
            instances={all.filter(({ service }) => !service.name.startsWith('scalebus.'))}
          />
          <List
            title="Built-in services"
            instances={all.filter(({ service }) => service.name.startsWith('scalebus.'))}
          />
        </>
      )}
    </Show>
  );
}

function List({ title, instances }: { title: string; instances: readonly ServiceInstance[] }): VNode {
  const rows = new Map<string, { service: ServiceInstance['service']; nodes: Set<string> }>();
  for (const { service, node } of instances) {
    const key = `${service.name} ${service.version}`;
    rows.set(key, { service, nodes: (rows.get(key)?.nodes ?? new Set<string>()).add(node) });
  }
  return (
    <Card title={title}>
      <Table
        name={title}
        empty="No program serves anything yet. A program offers a service with node.rpc.register."
        rows={[...rows.values()].toSorted((left, right) => left.service.name.localeCompare(right.service.name))}
        columns={[
          ['Service', ({ service }) => <Code of={service.name} />],
          ['Version', ({ service }) => service.version],
          ['Nodes', ({ nodes }) => [...nodes].toSorted().join(', ')],
          ['Methods', ({ service }) => Object.keys(service.methods).join(', '), 'wide'],
        ]}
      />
    </Card>
  );
}
