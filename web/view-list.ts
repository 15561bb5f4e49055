import type { VNode } from 'preact';
import { type AdminArea, adminAreas } from '../src/cluster/access/api.ts';
import type { ViewProps } from './data/cluster.ts';
import { lazy } from './ui/lazy.tsx';
import { Overview } from './views/overview/overview.tsx';

/** A view, which is one page of the web console, with its entry in the navigation. */
export interface View {
  readonly group: 'Fleet' | 'Automation' | 'Cluster' | 'Administration';
  readonly name: string;
  readonly title: string;
  /**
   * The permission area, such as `devices`, that the user must be allowed to view. For a list, any one area is enough.
   * If undefined, the view requires permission to subscribe.
   */
  readonly area?: AdminArea | readonly AdminArea[];
  /** Hides the view from tenants, the customers who share a cluster, whatever their permissions. */
  readonly isForOperator?: true;
  /** Shows the view only to tenants. */
  readonly isForTenant?: true;
  /** The subtitle of the page. */
  readonly about: string;
  /** The CLI command that shows the same information. */
  readonly command?: string;
  /** SVG path data for a 24 × 24 view box. */
  readonly icon: string;
  /**
   * The module that the view requires, with the message and the command to show while no node runs it. A module is a
   * built-in service, named without the prefix `scalebus.`.
   */
  readonly needs?: readonly [module: string, ifMissing: string, command?: string];
  readonly Content: (props: ViewProps) => VNode;
}

const noRegistry = [
  'resources',
  'No node with a registry responds. Start one.',
  'scalebus node --registry --data data',
] as const;
const withBroker = 'scalebus node --mqtt 127.0.0.1:1883';
const noDevices = ['devices', 'No node accepts devices. Start one with a port for MQTT.', withBroker] as const;

/** All views, in the order of the navigation. */
export const views: readonly View[] = [
  {
    group: 'Fleet',
    name: 'overview',
    title: 'Overview',
    area: ['cluster', 'devices', 'alarms', 'streams', 'bridges'],
    about: 'Is the fleet well?',
    icon: 'M4 4h6v8H4zM14 4h6v4h-6zM14 12h6v8h-6zM4 16h6v4H4z',
    Content: Overview,
  },
  {
    group: 'Fleet',
    name: 'sites',
    title: 'Sites',
    area: 'devices',
    about: 'Devices, alarms, totals and charts for each value of a label.',
    command: 'device ls --label site=NAME',
    icon: 'M12 21c-4-4-7-7-7-11a7 7 0 0 1 14 0c0 4-3 7-7 11zM12 8a2 2 0 1 0 .01 0',
    needs: noDevices,
    Content: lazy(async () => (await import('./views/sites/sites.tsx')).Sites),
  },
  {
    group: 'Fleet',
    name: 'devices',
    title: 'Devices',
    area: 'devices',
    about: 'State, latest values, history and log of each device.',
    command: 'device ls',
    icon: 'M6 6h12v12H6zM10 10h4v4h-4zM9 3v3M15 3v3M9 18v3M15 18v3M3 9h3M3 15h3M18 9h3M18 15h3',
    needs: noDevices,
    Content: lazy(async () => (await import('./views/devices/devices.tsx')).Devices),
  },
  {
    group: 'Fleet',
    name: 'products',
    title: 'Products',
    area: 'devices',
    about: 'What each kind of device reports, and which commands it takes.',
    command: 'product ls',
    icon: 'M4 4h8l8 8-8 8-8-8zM8.5 8.5h.1',
    needs: noDevices,
    Content: lazy(async () => (await import('./views/devices/products.tsx')).Products),
  },
  {
    group: 'Fleet',
    name: 'history',
    title: 'History',
    area: 'devices',
    about: 'What devices have reported, in any range of time.',
    command: 'readings query',
    icon: 'M4 4v16h16M8 15l4-5 3 3 5-7',
    needs: noDevices,
    Content: lazy(async () => (await import('./views/history/history.tsx')).History),
  },
  {
    group: 'Fleet',
    name: 'alarms',
    title: 'Alarms',
    area: 'alarms',
    about: 'What needs attention now, what has alarmed before, and what is muted.',
    command: 'alarm ls',
    icon: 'M4 17h16l-2-3V9A6 6 0 0 0 6 9v5zM10 21h4',
    Content: lazy(async () => (await import('./views/alarms/alarms.tsx')).Alarms),
  },
  {
    group: 'Fleet',
    name: 'rollouts',
    title: 'Rollouts',
    area: 'devices',
    about: 'Updates of firmware, and the files that they bring.',
    command: 'rollout ls',
    icon: 'M12 15V4M7 9l5-5 5 5M4 15v5h16v-5',
    Content: lazy(async () => (await import('./views/rollouts/rollouts.tsx')).Rollouts),
  },
  {
    group: 'Fleet',
    name: 'sessions',
    title: 'MQTT sessions',
    area: 'clients',
    about: 'Clients of the broker, retained messages and the deny list.',
    command: 'client ls',
    icon: 'M9 3v5M15 3v5M6 8h12v3a6 6 0 0 1-12 0zM12 17v4',
    needs: ['mqtt', 'No node runs an MQTT broker. Start one with a port for MQTT.', withBroker],
    Content: lazy(async () => (await import('./views/sessions.tsx')).Sessions),
  },
  {
    group: 'Automation',
    name: 'rules',
    title: 'Rules',
    area: 'rules',
    about: 'What happens when an event arrives.',
    command: 'rule ls',
    icon: 'M13 3L5 14h6l-1 7 9-11h-7z',
    needs: ['rules', 'No node runs rules. Start one with --rule FILE, or with --registry to edit rules here.'],
    Content: lazy(async () => (await import('./views/rules/rules.tsx')).Rules),
  },
  {
    group: 'Automation',
    name: 'bridges',
    title: 'Bridges',
    area: 'bridges',
    about: 'Connections to other systems, with their queues.',
    command: 'bridge ls',
    icon: 'M4 8h16l-4-4M20 16H4l4 4',
    Content: lazy(async () => (await import('./views/bridges/bridges.tsx')).Bridges),
  },
  {
    group: 'Automation',
    name: 'streams',
    title: 'Streams',
    area: 'streams',
    about: 'Recorded events, and how far each consumer is behind.',
    command: 'stream ls',
    icon: 'M12 3l9 5-9 5-9-5zM3 12l9 5 9-5M3 16l9 5 9-5',
    Content: lazy(async () => (await import('./views/streams.tsx')).Streams),
  },
  {
    group: 'Automation',
    name: 'jobs',
    title: 'Jobs',
    area: 'registry',
    isForOperator: true,
    about: 'Scheduled and background work, and what has become of each run.',
    command: 'job ls',
    icon: 'M12 3a9 9 0 1 0 .01 0M12 7v5l3 3',
    needs: noRegistry,
    Content: lazy(async () => (await import('./views/jobs.tsx')).Jobs),
  },
  {
    group: 'Cluster',
    name: 'nodes',
    title: 'Nodes',
    area: 'cluster',
    about: 'Who is there, and do all nodes agree?',
    command: 'members',
    icon: 'M4 4h16v6H4zM4 14h16v6H4zM8 7h.1M8 17h.1',
    Content: lazy(async () => (await import('./views/nodes.tsx')).Nodes),
  },
  {
    group: 'Cluster',
    name: 'topology',
    title: 'Topology',
    area: 'cluster',
    about: 'The links between nodes, and where events wait.',
    command: 'top',
    icon: 'M9 3h6v5H9zM3 16h6v5H3zM15 16h6v5h-6zM10 8l-4 8M14 8l4 8M9 19h6',
    Content: lazy(async () => (await import('./views/topology.tsx')).Topology),
  },
  {
    group: 'Cluster',
    name: 'services',
    title: 'Services',
    area: 'cluster',
    about: 'What can be called, and on which nodes.',
    command: 'services',
    icon: 'M8 7l-5 5 5 5M16 7l5 5-5 5M13.5 5l-3 14',
    Content: lazy(async () => (await import('./views/services.tsx')).Services),
  },
  {
    group: 'Cluster',
    name: 'topics',
    title: 'Topics',
    area: 'cluster',
    about: 'The busiest topics and subscriptions of each node.',
    command: 'top',
    icon: 'M4 9h16M4 15h16M10 4L8 20M16 4l-2 16',
    Content: lazy(async () => (await import('./views/topics.tsx')).Topics),
  },
  {
    group: 'Cluster',
    name: 'tap',
    title: 'Live tap',
    about: 'Events of all nodes, as they are published.',
    command: 'tap PATTERN',
    icon: 'M3 12h4l3-8 4 16 3-8h4',
    Content: lazy(async () => (await import('./views/tap.tsx')).Tap),
  },
  {
    group: 'Cluster',
    name: 'explain',
    title: 'Explain',
    area: 'cluster',
    about: 'Who would receive an event on a topic, and why not?',
    command: 'explain TOPIC',
    icon: 'M12 3a9 9 0 1 0 .01 0M9.5 9.5a2.5 2.5 0 1 1 2.5 2.5v1.5M12 17h.1',
    Content: lazy(async () => (await import('./views/explain.tsx')).Explain),
  },
  {
    group: 'Cluster',
    name: 'objects',
    title: 'Objects',
    area: 'objects',
    about: 'Keyed objects and the nodes that own them.',
    command: 'objects ls',
    icon: 'M12 3l8 4v10l-8 4-8-4V7zM4 7l8 4 8-4M12 11v10',
    Content: lazy(async () => (await import('./views/objects.tsx')).Objects),
  },
  {
    group: 'Cluster',
    name: 'registry',
    title: 'Registry',
    area: 'registry',
    about: 'Keys, locks and elections that all nodes agree on.',
    command: 'registry ls',
    icon: 'M4 6c0-4 16-4 16 0v12c0 4-16 4-16 0zM4 6c0 4 16 4 16 0M4 12c0 4 16 4 16 0',
    needs: noRegistry,
    Content: lazy(async () => (await import('./views/registry.tsx')).Registry),
  },
  {
    group: 'Administration',
    name: 'resources',
    title: 'Resources',
    area: 'resources',
    about: 'The documents that configure the running cluster.',
    command: 'get',
    icon: 'M5 3h9l5 5v13H5zM9 13h6M9 17h6M14 3v5h5',
    needs: noRegistry,
    Content: lazy(async () => (await import('./views/resources/resources.tsx')).Resources),
  },
  {
    group: 'Administration',
    name: 'accounts',
    title: 'Accounts',
    area: 'resources',
    about: 'Who can log in, and what each account and role may do.',
    command: 'get account',
    icon: 'M12 4a4 4 0 1 0 .01 0M4 21c0-8 16-8 16 0',
    needs: noRegistry,
    Content: lazy(async () => (await import('./views/access/accounts.tsx')).Accounts),
  },
  {
    group: 'Administration',
    name: 'tokens',
    title: 'API tokens',
    area: adminAreas,
    about: 'Secrets by which programs use the HTTP API in the name of an account.',
    command: 'token ls',
    icon: 'M8 11a4.5 4.5 0 1 0 .01 0M11 12l9-9M16 7l3 3',
    needs: noRegistry,
    Content: lazy(async () => (await import('./views/access/tokens.tsx')).Tokens),
  },
  {
    group: 'Administration',
    name: 'tenants',
    title: 'Tenants',
    area: 'resources',
    isForOperator: true,
    about: 'Customers that share the cluster, and see nothing of each other.',
    command: 'get tenant',
    icon: 'M4 21V4h10v17M14 10h6v11M2 21h20M8 8h2M8 12h2M8 16h2',
    needs: noRegistry,
    Content: lazy(async () => (await import('./views/access/tenants.tsx')).Tenants),
  },
  {
    group: 'Administration',
    name: 'usage',
    title: 'Usage',
    area: 'resources',
    isForTenant: true,
    about: 'Your quotas, and what you have used on each day.',
    command: 'tenant usage',
    icon: 'M5 20v-7M12 20V4M19 20V9',
    needs: noRegistry,
    Content: lazy(async () => (await import('./views/access/usage.tsx')).Usage),
  },
  {
    group: 'Administration',
    name: 'audit',
    title: 'Audit log',
    area: 'audit',
    about: 'Who has changed what in a console or on the command line.',
    icon: 'M12 3l8 3v6c0 5-4 8-8 9-4-1-8-4-8-9V6zM9 12l2 2 4-4',
    Content: lazy(async () => (await import('./views/audit.tsx')).Audit),
  },
];
