/**
 * The titles, descriptions and templates that the console shows for each kind of resource. A resource is a YAML
 * document that the cluster stores and its nodes run, and its `kind` field says what it is, such as a rule or an
 * account.
 */

/** How the console describes a kind of resource to the user. */
interface KindDescription {
  readonly title: string;
  readonly about: string;
  /** YAML that follows the `kind` line in the template of a new resource. */
  readonly template?: string;
  /** Link to the view that shows the running resource, offered after it is applied. */
  readonly next?: readonly [label: string, view: string];
}

const kindDescriptions: ReadonlyMap<string, KindDescription> = new Map<string, KindDescription>([
  [
    'product',
    {
      title: 'Product',
      about: 'A type of device: what it reports, and the commands that it understands.',
      next: ['Add a device', 'devices'],
    },
  ],
  ['rule', { title: 'Rule', about: 'What happens when an event arrives.', next: ['Show the rules', 'rules'] }],
  ['receiver', { title: 'Receiver', about: 'Sends alarms to a mailbox, a webhook or a chat.' }],
  [
    'bridge',
    {
      title: 'Bridge',
      about: 'Carries events to a broker, a database or a webhook, and back.',
      template: 'forwards:\n  - from: /device/{product}/{device}/message/property/report\n',
      next: ['Show the bridges', 'bridges'],
    },
  ],
  [
    'history',
    {
      title: 'History',
      about: 'Keeps the reports of devices, for charts and exports.',
      next: ['Show the charts', 'history'],
    },
  ],
  ['stream', { title: 'Stream', about: 'Records the events of some topics.', next: ['Show the streams', 'streams'] }],
  ['rollout', { title: 'Rollout', about: 'Brings a firmware to devices, in waves.' }],
  ['mqtt-broker', { title: 'MQTT broker', about: 'A full broker for devices and other clients.' }],
  ['mqtt-gateway', { title: 'MQTT gateway', about: 'A small MQTT listener, only for devices.' }],
  ['listener', { title: 'Listener', about: 'Devices by TCP, UDP, HTTP, CoAP, Modbus or a serial line.' }],
  ['account', { title: 'Account', about: 'A login for a person, a program or an edge.' }],
  ['role', { title: 'Role', about: 'Permissions that several accounts share.' }],
  ['tenant', { title: 'Tenant', about: 'A customer with devices, rules and accounts of its own.' }],
  ['config', { title: 'Config', about: 'Settings that your own programs watch.' }],
]);

/** Returns the description of a kind. A kind that a program defines gets only its name as the title. */
export function describeKind(kind: string): KindDescription {
  return kindDescriptions.get(kind) ?? { title: kind, about: '' };
}

/** Sorts kinds in the order in which an operator typically needs them. Unknown kinds come last. */
export function sortKinds(kinds: readonly string[]): readonly string[] {
  return [...new Set([...kindDescriptions.keys(), ...kinds])].filter((kind) => kinds.includes(kind));
}
