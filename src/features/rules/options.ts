/**
 * Declares the fields of a rule file. A rule takes the events of some topics (`from`), filters them, optionally keeps
 * state such as windows or an alarm, and passes each result, its output, to actions such as `to` or `http`. State is
 * kept per key, which is the result of `each`, such as the id of a device. `RuleReader` validates rules against these
 * declarations, and the reference manual is generated from their comments.
 */
import type { Field, Given } from '../../config/field.ts';
import { boolean, choice, count, duration, either, fields, having, lazy, list, map, text } from '../../config/kinds.ts';
import { orNoLimit } from '../../config/no-limit.ts';
import { retry } from '../../config/retry-field.ts';
import type { Duration } from '../../config/units.ts';
import { alarmSeverities } from './api/rule-state.ts';
import { condition, expression, required, secret, template, topic, value, wait } from './fields/rule-kinds.ts';
import { aggregateKinds } from './machine/aggregates.ts';
import { totalKinds } from './machine/rule-plan.ts';

const time = (expected: string): Field<Duration, number, 'optional'> => {
  // The type excludes a number too.
  const { form, traits } = duration({ expected, bare: 'refused' });
  return { form, traits };
};
const timeoutMs = duration({ defaultValue: '10s', max: 2 ** 31 - 1, expected: 'a timeout, such as 10s' });
const timeZone = text({ expected: 'a time zone, such as Europe/Berlin' });
const url = secret(
  'a URL that begins with http:// or https:// and a host without {expressions} or password',
  encodeURIComponent,
);
const login = secret('a string, ${NAME}, { env: NAME }, { file: NAME } or !file');

const pem = secret('PEM text, ${NAME}, { env: NAME }, { file: NAME } or !file');

/** The `tls` field of a step. A rule may use only its own secrets, so a plain string is never read as a path. */
export const tlsFields = fields(
  {
    /** The trusted CA certificates. @defaultValue those that Node.js trusts */
    ca: pem,
    /** The client certificate and its chain. */
    cert: pem,
    /** The private key of `cert`. */
    key: pem,
    /** The passphrase of an encrypted `key`. */
    passphrase: login,
    /** The certificate revocation list. */
    crl: pem,
    /** The host name to verify in the server's certificate. @defaultValue the host */
    servername: login,
    /** `false` disables certificate verification, so anyone can impersonate the server. @defaultValue true */
    verify: boolean(),
  },
  { expected: 'a map such as { ca: { file: ca.pem } }' },
);

/** The value of one header of a request. */
export const headerField = secret('the text of the header', String);

/** Matches a single mail address. */
export const oneAddress = /^[^\s@,;:<>"()]+@[^\s@,;:<>"()]+$/;

/** One mail address. */
export const addressField = template('one mail address, such as ann@example.com');

/** The step `command`. */
export const commandFields = fields(
  {
    /** The product of the device. It may contain `{expressions}`. */
    product: required(template("the device's product, which may hold {expressions}")),
    /** The id of the device, such as `'{device}'`. */
    device: required(template("the device's id, such as '{device}'")),
    /** The name of the command. It may contain `{expressions}`. */
    name: required(template('the name of the command')),
    /** The input of the command. Each string in it is an expression. */
    input: value(),
    /** Response timeout. */
    timeoutMs,
    /** The topic for the device's response, or for the reason why there is none. */
    answerTo: topic('a topic, such as /answer/{device}'),
    /** Whether the step waits for the response, or only until the command is sent. */
    wait: choice(['replied', 'sent'], { defaultValue: 'replied' }),
    /** Whether a command to a device that is offline fails, or is queued until the device returns. */
    ifOffline: choice(['fail', 'keep'], { defaultValue: 'fail' }),
    /** With `ifOffline: keep`: how long the command stays queued. */
    keepMs: duration({ expected: 'how long the command is kept, such as 1h' }),
  },
  { expected: 'a command: a map with product, device and name' },
);

/** The step `call`. */
export const callFields = fields(
  {
    /** The name of the service. */
    service: required(text({ expected: 'the name of a service' })),
    /** The name of its method. */
    method: required(text({ expected: 'the name of a method' })),
    /** The input of the method. Each string in it is an expression. @defaultValue the result of `select` */
    input: value(),
    /** Response timeout. */
    timeoutMs,
  },
  { expected: 'a call: a map with service and method' },
);

/** The step `http`. */
export const httpFields = fields(
  {
    /** The request URL. It may contain secrets, and `{expressions}` after the host. */
    url: required(url),
    /** The HTTP method. */
    method: choice(['POST', 'GET', 'PUT', 'PATCH', 'DELETE'], { defaultValue: 'POST' }),
    /** Headers by name. Their values may contain secrets and `{expressions}`. */
    headers: map(headerField),
    /**
     * The request body. Each string in it is an expression.
     * @defaultValue the result of `select`, but none for `GET` and `DELETE`
     */
    body: value(),
    /** Response timeout. */
    timeoutMs,
    /** TLS options for an `https://` URL. */
    tls: tlsFields,
  },
  { expected: 'a request: a map with url' },
);

/** The field `mail` of the step `notify`. */
export const mailFields = fields(
  {
    /** `smtp://HOST:PORT` or `smtps://HOST:PORT`. It may be a secret. */
    server: required(secret('smtp://HOST:PORT or smtps://HOST:PORT, without user and password')),
    /** The user at the server. It may be a secret. */
    user: login,
    /** The password of the user. It is a secret. */
    password: login,
    /** The address of the sender. It may contain `{expressions}`. */
    from: required(addressField),
    /** The recipient's address, or an array of addresses. They may contain `{expressions}`. */
    to: required(list(addressField, { single: true, expected: 'a mail address or a list of them' })),
  },
  { expected: 'a map with server, from and to' },
);

/** The step `notify`. */
export const notifyFields = fields(
  {
    /** Sends the message to the receiver with this name. */
    receiver: text({ expected: 'the name of a receiver' }),
    /** Sends the text as mail. */
    mail: mailFields,
    /** Posts the text to this URL. It may contain secrets, and `{expressions}` after the host. */
    webhook: url,
    /** The subject of the mail. @defaultValue the text */
    subject: template('the subject, which may hold {expressions}'),
    /** The message. It may contain `{expressions}`. */
    text: required(template('the text of the message, which may hold {expressions}')),
    /** The webhook's request body. Its expressions can use the rendered `text`. @defaultValue `{ text: text }` */
    body: value(),
    /** Headers for the webhook, by name. Their values may contain secrets and `{expressions}`. */
    headers: map(headerField),
    /**
     * Sends at most one message per key in this interval. The latest message about an alarm is sent when the interval
     * ends.
     */
    every: time('the least time between two messages, such as 15m'),
    /**
     * The key by which `every` throttles messages.
     * @defaultValue the key of the rule or else the topic, with the state of an alarm
     */
    key: expression('an expression that gives what is limited separately'),
    /** Timeout for the server. Once a mail has been fully transmitted, the mail server has 10 minutes to confirm it. */
    timeoutMs,
    /** TLS options for the server. If set, mail is sent only over TLS. */
    tls: tlsFields,
  },
  { expected: 'a map with text, and mail or webhook' },
);

/** The step `set`. */
export const setFields = fields(
  {
    /** The name of the shared map. */
    map: required(text({ expected: 'the name of a shared map' })),
    /** An expression that returns the key of the entry. */
    key: required(expression('an expression that gives the key, such as device')),
    /** The value to store. Each string in it is an expression. `null` deletes the entry. @defaultValue the result of `select` */
    value: value(),
    /** The time to live of the entry. @defaultValue no expiry */
    ttl: time('how long the entry stays, such as 1h'),
  },
  { expected: 'a map with map, key and value' },
);

function streamOrBridgeField(kind: string) {
  const name = required(text({ expected: `the name of a ${kind}` }));
  const longForm = fields({
    /** The name of the stream or bridge. */
    name,
    /** The topic of the event in the stream or bridge. @defaultValue its original topic */
    topic: topic('a topic, such as /hot/{device}'),
  });
  return either([name, longForm]);
}

/** The long form of `retry`. */
export const retryFields = retry({ attempts: 3, backoff: '1s', backoffMax: '1m', attemptsMax: 21 });

/** The short form of `retry`: the number of attempts after the first one. */
export const retriesField = count({ min: 0, max: 20, expected: 'a number of retries from 0 to 20' });

/** The form of `retry` with `times`, which is the number of attempts after the first one. */
export const timesFields = fields(
  {
    times: required(retriesField),
    wait: duration({
      defaultValue: '1s',
      bare: 'refused',
      max: '1m',
      expected: 'the time before the first retry, such as 1s',
    }),
  },
  { isOld: true },
);

const steps: Field<unknown, unknown, 'optional'> = having(
  lazy(() => stepList),
  { expected: 'a list of steps' },
);

/** The fields that a rule and an item of `steps` have in common. */
export const actionFields = {
  /** A condition. Only events for which it is true pass. */
  where: condition('a condition, such as value.properties.temperature > 30'),
  /**
   * Passes at most one output per key in this interval. It cannot be used with `alarm`. Without `each`, outputs are
   * throttled by `key`, or by topic if there is no `key`, and the throttle state is kept only in the memory of one
   * node.
   */
  everyMs: duration({ expected: 'the least time between two outputs, such as 5s' }),
  /** The value that actions send. Each string in it is an expression. @defaultValue the value of the event, or the aggregates */
  select: value(),
  /** Publishes on this topic. An `{expression}` becomes one segment. */
  to: topic('a topic, such as /alarm/{device}'),
  /** Sends a command to a device. */
  command: commandFields,
  /** Calls a method of a service. */
  call: callFields,
  /** Sends an HTTP request. */
  http: httpFields,
  /** Sends a notification by mail, webhook or receiver. */
  notify: notifyFields,
  /** Appends to a stream. */
  stream: streamOrBridgeField('stream'),
  /** Puts the event into the queue of a bridge. */
  bridge: streamOrBridgeField('bridge'),
  /** Writes an entry of a shared map. */
  set: setFields,
  /** Steps that run in order. */
  steps,
  /** Steps that run concurrently. */
  parallel: steps,
  /**
   * The retry policy for each action, also for commands. What fails for good becomes a dead letter.
   * @defaultValue what is safe to repeat is retried for an hour
   */
  retry: either([retryFields, retriesField, timesFields]),
  /** Steps that run after a failure. They can use `error.step`, `error.code` and `error.message`. */
  onFailure: steps,
};

/** An item of `steps`. */
export const stepFields = fields(
  {
    /** Later steps get the result under this name. */
    name: text({ expected: 'the name of the step' }),
    /** The step runs only if this condition is true. */
    if: condition('a condition, such as value.level < 20'),
    /** The steps that run if the condition of `if` is false. */
    else: steps,
    /** The step runs for each `item` of this array, in order, up to 10,000. */
    forEach: expression('an expression that gives a list'),
    /** Continues with the next step even if this one fails. */
    optional: boolean({ defaultValue: false }),
    /** Waits before the next step. */
    delay: duration({
      bare: 'refused',
      max: '1h',
      expected: 'a time, such as 5s; an alarm with "for" or "silent" can wait longer',
    }),
    ...actionFields,
  },
  { expected: 'a step: a map with one action, such as to or command' },
);

const stepList = list(stepFields, { single: true });

/** An item of `escalate`. */
export const escalationFields = fields(
  {
    /** The step runs if the alarm is still unacknowledged this long after it was raised. */
    after: required(
      duration({ bare: 'refused', min: '1s', max: '30d', expected: 'the time since the raise, such as 15m' }),
    ),
    ...stepFields.shape,
  },
  { expected: 'a step with a time, such as { after: 15m, to: /page }' },
);

/** Describes the expected value of `window` in error messages. */
export const windowExpected = 'a window: 5m, { size: 1h, every: 5m }, { count: 20 } or { idle: 30s, max: 10m }';

/** The long form of `window`. */
export const windowFields = fields(
  {
    /** The length of a window that is aligned to the clock. */
    size: time(windowExpected),
    /** The interval between the ends of consecutive windows. @defaultValue `size` */
    every: time('the time between the ends of two windows, such as 5m'),
    /** The time zone whose day boundaries the windows are aligned to. @defaultValue the rule's `timeZone` */
    timeZone,
    /** A window ends after this number of events. */
    count: count({ expected: 'a number of events, such as 20' }),
    /** A window ends after a pause of this length. @defaultValue `max`, or else `1h` */
    idle: time('the pause that ends a window, such as 30s'),
    /** A window ends this long after its first event. */
    max: time('the longest time of a window, such as 10m'),
  },
  { expected: windowExpected },
);

/** Describes the expected value of an entry of `aggregate` in error messages. */
export const aggregateExpected = `count, or one of ${aggregateKinds.join(', ')} with an expression, such as { avg: value.properties.temperature }`;

/** An aggregate with its expression. */
export const aggregateFields = fields(
  Object.fromEntries(aggregateKinds.map((kind) => [kind, expression(aggregateExpected)])),
  { expected: aggregateExpected },
);

/** Describes the expected value of an entry of `total.properties` in error messages. */
export const totalExpected = `one of ${totalKinds.join(', ')} with the path of a property, such as { sum: watts }`;

/** One result of a total. */
export const totalResultFields = fields(
  Object.fromEntries(totalKinds.map((kind) => [kind, text({ expected: totalExpected })])),
  { expected: totalExpected },
);

/** The field `total`. */
export const totalFields = fields(
  {
    /**
     * The results by name. Each is `sum`, `avg`, `min`, `max` or `count` with the path of a property, such as `{ sum:
     * watts }`.
     */
    properties: required(
      map(totalResultFields, { expected: 'names with their totals, such as watts: { sum: watts }' }),
    ),
    /** Groups the totals by this device label. Each label value becomes a key. @defaultValue one key, `all` */
    byLabel: text({ expected: 'the name of a label, such as site' }),
    /** Values older than this are ignored. 0 and -1 mean no limit. A new or changed rule resource must have it. */
    maxAge: orNoLimit(
      duration({
        bare: 'refused',
        min: -1,
        expected: 'the age up to which a value counts, such as 15m, or -1 for no limit',
      }),
      { highest: Infinity },
    ),
    /** The interval between totals. */
    every: duration({
      defaultValue: '10s',
      bare: 'refused',
      min: '1s',
      max: '1d',
      expected: 'the time between two totals, such as 1m',
    }),
  },
  { expected: 'a total, such as { byLabel: site, maxAge: 15m, properties: { watts: { sum: watts } } }' },
);

const severityFields = fields(
  Object.fromEntries(
    alarmSeverities.map((name) => [name, condition('a condition, such as value.properties.temperature > 95')]),
  ),
);

/** The field `alarm`. */
export const alarmFields = fields(
  {
    /** The condition that raises the alarm. */
    raise: condition('a condition, such as value.properties.temperature > 80'),
    /** The condition that clears it. @defaultValue `raise` is false */
    clear: condition('a condition, such as value.properties.temperature < 75'),
    /** How long `raise` must hold, as a duration or an expression. */
    for: wait('the time for which raise must hold, such as 30s'),
    /** How long the alarm condition must be over before the alarm clears, as a duration or an expression. */
    clearFor: wait('the time for which the alarm must be over, such as 1m'),
    /** How many times `raise` must be true during `within`. */
    times: count({
      max: 1000,
      expected: 'how often raise must be true, such as 3, and at most 1000; count more in a window',
    }),
    /** The period within which `raise` must be true `times` times. */
    within: time('the time in which times are counted, such as 10m'),
    /** Replaces `raise`: raises the alarm after this long without an event. It is a duration or an expression. */
    silent: wait('the time without an event, such as 10m'),
    /** The interval between reminders. */
    repeat: duration({ bare: 'refused', min: '1m', expected: 'the time between two reminders, such as 15m' }),
    /**
     * How conditions treat missing and `null` values. With `evaluate`, `null` is an ordinary value, and
     * `has(x) && x > 80` is false if `x` is missing. With `unknown`, the result is unknown in both cases, so the alarm
     * is neither raised nor cleared.
     * @defaultValue `unknown`
     */
    ifMissing: choice(['unknown', 'evaluate']),
    /** A fixed severity, or an object that maps each severity to the condition under which it applies. */
    severity: either([choice(alarmSeverities), severityFields], { defaultValue: 'warning' }),
  },
  { expected: 'an alarm, such as { raise: value.properties.temperature > 80, for: 30s } or { silent: 10m }' },
);

/** Describes the expected value of an entry of `with` in error messages. */
export const joinExpected =
  "{ table: limits.csv, key: product }, { map: limits, key: product } or { latest: '/weather/{city}' }";

/** One entry of `with`. */
export const joinFields = fields(
  {
    /** A CSV file. In a resource, write `!file` before its name. */
    table: text(),
    /** The name of a shared map. */
    map: text(),
    /** A topic with `{expressions}`, whose last value is joined. */
    latest: text(),
    /** For `table` and `map`: an expression that returns the key to look up. */
    key: expression('an expression that gives the key to look up, such as device'),
  },
  { expected: joinExpected },
);

/** A rule in a file or a resource. */
export const ruleFields = fields(
  {
    /** Unique in the cluster. Nodes that load a rule of the same name share its events and its state. */
    name: required(text({ expected: 'the name of the rule, unique in the cluster' })),
    /** A topic pattern, or an array of patterns. Names in `{braces}` become variables in expressions. */
    from: list(text(), {
      single: true,
      expected: 'a topic pattern or a list of them, such as /device/boiler/{device}/message/property/report',
    }),
    /** A cron expression, instead of `from`. */
    at: text({ expected: "a cron expression, such as '0 7 * * 1-5'" }),
    /**
     * Aggregates the latest values of the devices that match `from`. The rest of the rule receives these totals as
     * reports.
     */
    total: totalFields,
    /** The time zone of `at` and `window`. @defaultValue `UTC` */
    timeZone,
    /** An expression that returns the key that state belongs to, such as `device`. @defaultValue one key, `all` */
    each: expression('an expression that gives the key, such as device'),
    /** An expression that returns the time of the event. @defaultValue the time of its arrival */
    time: expression('an expression that gives milliseconds since 1970, such as value.timeMs'),
    /** With `time`: how long to wait for older events. */
    late: duration({
      defaultValue: '5s',
      bare: 'refused',
      min: 0,
      max: '1d',
      expected: 'how long to wait for late events, such as 10s',
    }),
    /** Joins a table row, the last value of a topic or a shared map entry, each under a name. */
    with: map(joinFields, { expected: 'names with their sources, such as limit: { table: limits.csv, key: product }' }),
    /** Collects events into windows. A duration is shorthand for `size`. */
    window: either([windowFields.shape.size, windowFields]),
    /** What a window computes, by name. @defaultValue `{ count: count }` */
    aggregate: map(either([choice(['count']), aggregateFields])),
    /** Only windows for which this condition is true pass. */
    having: condition('a condition, such as samples >= 3'),
    /** Raises and clears an alarm. */
    alarm: alarmFields,
    /** Up to 10 steps for an unacknowledged alarm. Each runs after the delay in its `after` field. */
    escalate: having(
      lazy(() => list(escalationFields, { single: true })),
      { expected: 'a list of steps with times, such as [{ after: 15m, to: /page }]' },
    ),
    ...actionFields,
    /** An expression that returns the key of the published event. @defaultValue `each` */
    key: expression('an expression that gives a string'),
    /** With `one`, all events go to one node. With `spread`, the key of an event decides which node gets it. */
    placement: choice(['one', 'spread'], { defaultValue: 'one' }),
    /**
     * Ensures that a key never has two owners. Processing stops in a part of the cluster that has no majority.
     * @defaultValue true for a rule with state, unless the node has `strict: false` or runs on loopback
     * without a registry
     */
    strict: boolean(),
  },
  { expected: 'a rule: a map with name, from, and to or command' },
);

/** The fields that contain steps. Their declarations are recursive, so their types are written out. */
interface NestedSteps<Custom extends string> {
  /** Steps that run in order. */
  readonly steps?: InlineSteps<Custom>;
  /** Steps that run concurrently. */
  readonly parallel?: InlineSteps<Custom>;
  /** Steps that run after a failure. They can use `error.step`, `error.code` and `error.message`. */
  readonly onFailure?: InlineSteps<Custom>;
}

type OneOrMore<Item> = Item | readonly Item[];
type InlineSteps<Custom extends string> = OneOrMore<InlineStep<Custom> & Partial<Record<Custom, unknown>>>;

interface InlineStep<Custom extends string>
  extends Omit<Given<typeof stepFields>, keyof NestedSteps<never> | 'else'>, NestedSteps<Custom> {
  /** The steps that run if the condition of `if` is false. */
  readonly else?: InlineSteps<Custom>;
}

interface BuiltInRule<Custom extends string>
  extends Omit<Given<typeof ruleFields>, keyof NestedSteps<never> | 'escalate'>, NestedSteps<Custom> {
  /** Up to 10 steps for an unacknowledged alarm. Each runs after the delay in its `after` field. */
  readonly escalate?: OneOrMore<InlineStep<Custom> & Partial<Record<Custom, unknown>> & { readonly after: Duration }>;
}

/** A rule as an object, with the fields of a rule file. `Custom` has the names of the program's own steps. */
export type InlineRule<Custom extends string = never> = BuiltInRule<Custom> & Partial<Record<Custom, unknown>>;
