/**
 * What a declaration does not say about its form: the main fields, names for people, and examples. A key is a regular expression for the first place
 * of a group or field, such as `product.properties.unit`. A field that is not named here still gets its input.
 */
import { adminAreas } from '../../src/cluster/access/api.ts';
import { constraintsByType } from '../../src/features/devices/models/native-model.ts';
import { type FormSchema, itemSchemaOf } from '../../web/forms/form-schema.ts';

/** Keywords for the schema of a field, or what changes it. */
export type FieldLook = FormSchema | ((schema: FormSchema) => FormSchema);

const login = ['name', 'type', 'server', 'username', 'password'];
const bridge = 'bridge(-\\w+)?';

/** The keywords of groups. The first key that fits counts. */
export const groupLooks: Readonly<Record<string, FormSchema>> = {
  stream: { main: ['name', 'topics', 'retention', 'copies'] },
  account: { main: ['name', 'password', 'roles', 'view', 'manage'] },
  role: { main: ['name', 'view', 'manage', 'devices', 'subscribe', 'publish'] },
  tenant: { main: ['name', 'registeredDevicesMax', 'streamMax', 'allowedOrigins', 'quotas'] },
  config: { main: ['name', 'value'] },
  product: { main: ['name', 'title', 'properties', 'commands', 'events'] },
  'product.properties': {
    main: ['title', 'type', 'unit', 'write'],
    short: 'type',
    initial: 'number',
    title: 'One value',
  },
  'product.(commands|requests)': { main: ['title', 'input'] },
  listener: { main: ['name', 'listen', 'connect', 'protocol', 'authenticate'] },
  rollout: { main: ['name', 'product', 'file', 'version', 'waves'] },
  receiver: { main: ['name', 'mail', 'webhook', 'slack', 'teams', 'telegram', 'dingtalk', 'wecom', 'routes'] },
  'mqtt-broker': { main: ['name', 'listen', 'devices', 'allowAnonymous', 'logins', 'tls'] },
  'mqtt-gateway': { main: ['name', 'listen', 'protocol', 'authenticate'] },
  history: { main: ['name', 'products', 'keep', 'keepSummaries'] },
  rule: { main: ['name', 'from', 'where', 'alarm', 'select', 'to'] },
  'rule.(steps|escalate|escalate.else)': { main: ['if', 'to', 'command', 'notify'] },
  'rule.alarm': { main: ['raise', 'clear', 'for', 'severity'] },
  'rule.window': { main: ['size', 'every', 'count'], short: 'size' },
  'rule(.\\w+)*.(stream|bridge)': { short: 'name' },
  bridge: { main: ['name', 'type', 'server'] },
  'bridge-http': { main: ['name', 'type', 'server', 'format', 'headers', 'forwards'] },
  'bridge-(postgresql|mysql)': { main: [...login, 'forwards'] },
  'bridge-\\w+': { main: [...login, 'forwards', 'subscription'] },
  'bridge-(postgresql|mysql).forwards': {
    main: ['from', 'table', 'createTable', 'timeColumn', 'valueColumn', 'columns'],
    short: 'from',
  },
  'bridge-http.forwards': { main: ['from'], short: 'from' },
  [`${bridge}.forwards`]: { main: ['from', 'remoteTopic'], short: 'from' },
  [`${bridge}.subscription`]: { main: ['remoteTopic', 'to'], short: 'remoteTopic' },
  'token-rights': { main: ['view', 'manage'] },
};

const systems = {
  mqtt: ['MQTT broker', 'mqtt://broker:1883'],
  kafka: ['Kafka', 'kafka://broker:9092'],
  http: ['HTTP: webhook, InfluxDB, Elasticsearch', 'https://example.com/hook'],
  postgresql: ['PostgreSQL', 'postgresql://db:5432/plant'],
  mysql: ['MySQL or MariaDB', 'mysql://db:3306/plant'],
  rocketmq: ['RocketMQ', 'rocketmq-namesrv://names:9876'],
  jetstream: ['NATS JetStream', 'nats://nats:4222'],
  redis: ['Redis', 'redis://cache:6379'],
} as const;

const reports = ['/device/{product}/{device}/message/property/report', '/device/**'];

/** A limit of a value is offered for the types that have it. */
const limitLooks = Object.fromEntries(
  [...new Set(Object.values(constraintsByType).flat())].map((limit): [string, FormSchema] => {
    const types = Object.entries(constraintsByType).flatMap(([type, limits]) => (limits.includes(limit) ? [type] : []));
    return [`product.properties.${limit}`, { onlyIf: ['type', types] }];
  }),
);

/** A value of a model as a type with its limits, or as the fields of an object. */
const oneValue = { $ref: 'product.properties' };
const someValues: FormSchema = { anyOf: [oneValue, { $ref: 'product.properties*', isRare: true }] };
const oneField = { ...oneValue, main: ['title', 'type', 'unit', 'required'] };
const someFields: FormSchema = { anyOf: [oneField, { $ref: 'product.properties*', isRare: true }] };
const namedValues: FormSchema = { type: 'object', additionalProperties: someFields, noun: 'field', title: 'Fields' };

function withForms(...anyOf: readonly FormSchema[]): FieldLook {
  return ({ description = '' }) => ({ description, anyOf });
}

function withItems(look: FormSchema): FieldLook {
  return (schema) => ({ ...schema, items: { ...schema.items, ...look } });
}

/** The keywords of fields. All keys that fit count. */
export const fieldLooks: Readonly<Record<string, FieldLook>> = {
  '[\\w-]+.nodes': ({ anyOf: [names, tags] = [], ...rest }) => ({
    ...rest,
    anyOf: [
      { ...names, title: 'Names' },
      { ...tags, title: 'Tags', noun: 'tag' },
    ],
  }),
  '(account|role|token-rights).(view|manage)': withItems({ enum: ['*', ...adminAreas], titles: { '*': 'all areas' } }),
  '(account|role|token-rights).(publish|subscribe|request|answer)': { noun: 'topic', examples: ['/device/**'] },
  '(account|role).devices': { noun: 'devices', examples: ['boiler/*'] },
  'account.roles': { noun: 'role' },
  'stream.topics': { noun: 'topic', examples: ['/device/**'] },
  'tenant.allowedOrigins': { noun: 'origin' },
  'product.name': { examples: ['boiler'] },
  'product.properties': { noun: 'property', additionalProperties: someValues },
  'product.properties.fields': { noun: 'field', additionalProperties: someFields },
  'product.properties.unit': {
    offers: ['°C', '%', 'V', 'A', 'W', 'kWh', 'bar', 'm', 's'],
    description: 'Such as `°C` or `kWh`.',
  },
  'product.properties.write': { title: 'Writable', description: 'The command `write` may set it.' },
  'product.properties.required': { description: 'A field that must be there.' },
  ...limitLooks,
  'product.commands': { noun: 'command' },
  'product.requests': { noun: 'request' },
  'product.events': { noun: 'event' },
  'product.((commands|requests).(input|output)|events.data)': withForms(namedValues, oneField),
  'rule(.\\w+)*.(steps|parallel|onFailure|else|escalate)': { noun: 'step' },
  [`${bridge}.type`]: {
    title: 'System',
    description: 'The fields below follow it.',
    default: 'as the address says',
    enum: Object.keys(systems),
    titles: Object.fromEntries(Object.entries(systems).map(([type, [title]]) => [type, title])),
  },
  [`${bridge}.server`]: ({ items, ...rest }) => ({
    ...rest,
    noun: 'server',
    description: 'The address of the server. Further ones take over in this order while it is offline.',
    items: { anyOf: (items?.anyOf ?? []).map((form, index) => Object.assign({ isRare: index > 0 }, form)) },
  }),
  ...Object.fromEntries(
    Object.entries(systems).map(([type, [, example]]) => [`bridge-${type}.server`, { examples: [example] }]),
  ),
  [`${bridge}.forwards`]: { noun: 'forward', description: 'The events that go to the server.' },
  [`${bridge}.forwards.from`]: (schema) => ({
    ...schema,
    noun: 'pattern',
    items: { ...schema.items, offers: reports, examples: reports },
  }),
  [`${bridge}.subscription`]: {
    title: 'Subscriptions',
    noun: 'subscription',
    description: 'What comes from the server.',
  },
  [`${bridge}(.forwards)?.headers`]: { noun: 'header' },
  [`${bridge}.forwards.columns`]: (schema) => ({
    ...schema,
    noun: 'column',
    additionalProperties: { ...itemSchemaOf(schema), examples: ['device, or value.properties.temperature'] },
  }),
};
