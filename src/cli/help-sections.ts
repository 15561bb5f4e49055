/** The headings of `--help`, each with the names that it lists, in order. */
type Sections = Readonly<Record<string, string>>;

/** The sections of `scalebus --help`. */
export const commandSections: Sections = {
  'Getting started:': 'node init dev simulate doctor',
  'Events and services:': 'pub sub request call services tap explain',
  'Streams and state:': 'stream consumer job objects registry',
  'Devices:': 'device product protocol readings timeline file rollout',
  'MQTT and bridges:': 'client retained bridge',
  'Rules and alarms:': 'rule alarm receiver',
  'Configuration:': 'apply diff get delete status history rollback check schema import',
  'Accounts:': 'login logout account password token tenant',
  'Cluster operations:': 'members edge top log drain lose backup restore bench',
};

/** The sections of `scalebus node --help`. */
export const nodeFlagSections: Sections = {
  'Node:': 'name config load processes tag',
  'Cluster:': 'listen advertise seed label',
  'Storage:': 'data copies registry registry-config history',
  'MQTT, devices and rules:': 'mqtt mqtt-passwords mqtt-acl devices product rule files files-url files-max',
  'Console and HTTP API:':
    'http http-accounts http-user http-cert http-key http-origin http-cors-origin http-trusted-proxy',
  'Security:': 'key data-key-file tls-cert tls-key tls-ca tls-crl rsocket-accounts refuse-old-handshake insecure',
  'Edge and hub:': 'edge hub hub-account hub-key account',
  'Logs and traces:': 'log-level log-format trace',
  'Recovery:': 'isolated registry-accept-damage',
};

/**
 * Sorts items into the order of the sections and pairs each with its heading. Unlisted items come last, without one.
 */
export function sortIntoSections<Item>(
  sections: Sections,
  items: readonly Item[],
  nameOf: (item: Item) => string | undefined,
): ReadonlyMap<Item, string | undefined> {
  const itemNames = new Map(items.map((item) => [item, nameOf(item)]));
  const sorted = new Map<Item, string | undefined>();
  for (const [heading, names] of Object.entries(sections)) {
    const sectionItems = names.split(' ').flatMap((name) => items.filter((item) => itemNames.get(item) === name));
    for (const item of sectionItems) sorted.set(item, heading);
  }
  for (const item of items) if (!sorted.has(item)) sorted.set(item, undefined);
  return sorted;
}
