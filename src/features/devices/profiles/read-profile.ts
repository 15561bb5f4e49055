/**
 * Validates and compiles a profile: a device protocol written in YAML, which maps MQTT topics and payloads to reports,
 * events, replies and commands with CEL expressions. `ProfileProtocol` runs the result. Topic variables are the names
 * in braces, as in `tele/{device}/STATE`, and `via` names the parent that carries a device's messages.
 */
import { isRecord } from '../../../config/field-errors.ts';
import { DocumentCursor } from '../../../config/document-cursor.ts';
import { type Expression, ProfileExpressions, type ProfileLanguage } from './profile-expressions.ts';
import { createEnvironment } from '../../../expression/environment.ts';
import { profileCommandFields, profileFields, topicFields } from './profile-fields.ts';
import { TopicTemplate } from './topic-template.ts';

type ExpressionName = Exclude<keyof typeof topicFields.shape, 'topic'>;

/**
 * A compiled entry of `topics`, which decodes the messages of one topic. Its `reply` returns the id of the command that
 * a message replies to, `undefined` for `reply: next`, or `null` if the message is no reply.
 */
export interface TopicEntry extends Readonly<Partial<Record<ExpressionName, Expression | undefined>>> {
  readonly topic: TopicTemplate;
  /** The entry produces nothing, and only prevents later entries from matching the topic. */
  readonly isSkipped: boolean;
  /**
   * The id of the device as a template of topic variables, as in `{device}`. `*` if the topic does not determine it.
   */
  readonly deviceId: string;
  /** Like `deviceId`, for the parent. Undefined if there is no parent. */
  readonly viaId: string | undefined;
  /** Neither id depends on the topic, so all devices share the same topics. */
  readonly hasSharedTopic: boolean;
}

/** A compiled entry of `commands`, which encodes the commands that match `where`. */
export interface CommandEntry {
  readonly topic: TopicTemplate;
  readonly where: Expression | undefined;
  readonly payload: Expression;
  readonly reply: 'id' | 'next' | 'none';
  readonly qos: 0 | 1;
  readonly timeoutMs: number | undefined;
}

/** The topics and payloads of a family of devices. */
export interface Profile {
  readonly product: string | undefined;
  readonly viaProduct: string | undefined;
  readonly onlineForMs: number | undefined;
  readonly topics: readonly TopicEntry[];
  readonly commands: readonly CommandEntry[];
  /**
   * The variables in command topics that a command cannot supply itself, such as `{application}`. Their values are
   * remembered from the topics on which the device last published.
   */
  readonly rememberedVariables: readonly string[];
  /** Additional filters that devices may subscribe to. */
  readonly ignore: readonly string[];
}

/** The variables that every command entry can use. */
const commandVariables = ['product', 'device', 'via', 'name', 'input', 'id'];

/**
 * Validates and compiles a parsed profile. `typed` is the same document with each scalar as it was written (`007`, not
 * 7). Throws `invalid-options`.
 */
export function readProfile(document: unknown, typed?: unknown, warn?: ProfileLanguage['warn']): Profile {
  const root = new DocumentCursor(document, [], typed);
  const {
    product,
    viaProduct,
    onlineForMs,
    ignore = [],
  } = root.fields(profileFields, ['topics', 'commands', 'command']);
  const language = { environment: createEnvironment({ arithmetic: 'profiles', functions: { withChannels } }), warn };
  const topicEntryFields = root.atAnySpelling('topics').items();
  const topics = topicEntryFields.map((field) => readTopic(field, language, product));
  if (topics.length === 0) {
    throw root.atAnySpelling('topics').error("give a list, such as [{ topic: 'meters/{device}', report: value }]");
  }
  const knownVariables = new Set([...commandVariables, ...topics.flatMap(({ topic }) => topic.names)]);
  // How the entries of `topics` match a reply to its command: by the command's id, or by taking the next message
  // (`reply: next`). A command may only use a mode that some entry implements.
  const replyModes = new Set(
    topicEntryFields
      .flatMap((field) => field.atAnySpelling('reply').given ?? [])
      .map(({ value }) => (value === 'next' ? value : 'id')),
  );
  const commands = [...root.atAnySpelling('commands').items(), ...root.atAnySpelling('command').items()].map((field) =>
    readCommand(field, language, knownVariables, [...replyModes]),
  );
  return {
    product,
    viaProduct,
    onlineForMs,
    topics,
    commands,
    rememberedVariables: [...new Set(commands.flatMap(({ topic }) => topic.names))].filter(
      (name) => !commandVariables.includes(name),
    ),
    // A level that contains `*` becomes the MQTT wildcard `+`.
    ignore: ignore.map((filter) => filter.replaceAll(/[^/]+/g, (level) => (level.includes('*') ? '+' : level))),
  };
}

function readTopic(field: DocumentCursor, language: ProfileLanguage, product: string | undefined): TopicEntry {
  // Called only to validate the entry against its schema.
  field.fields(topicFields);
  checkNoEmptyField(field);
  checkDependencies(field);
  const topic = new TopicTemplate(field.atAnySpelling('topic'));
  const has = (name: string): boolean => field.atAnySpelling(name).given !== undefined;
  const isSkipped = !outputFields.some(has);
  if (!isSkipped && !has('device') && !topic.names.includes('device')) {
    throw field
      .atAnySpelling('topic')
      .error('name the device: put {device} into the topic, or add a field such as device: value.id');
  }
  if (!isSkipped && product === undefined && !topic.names.includes('product')) {
    throw field
      .atAnySpelling('topic')
      .error('name the product: put {product} into the topic, or give the profile a field product');
  }
  const variableNames = [
    'value',
    'text',
    'payload',
    'topic',
    'headers',
    'clientId',
    ...(has('each') ? ['item'] : []),
    ...topic.names,
  ];
  const expressions = new ProfileExpressions(language, variableNames, field.atAnySpelling('topic'));
  const compile = (name: string): Expression | undefined => {
    const inner = field.atAnySpelling(name);
    // Use the number as it was written, because the device `007` is not the device `7`.
    if (typeof inner.value === 'number' && ['device', 'via', 'event'].includes(name)) return () => inner.text();
    return name === 'reply' && inner.value === 'next' ? () => undefined : expressions.find(inner);
  };
  const expressionNames = Object.keys(topicFields.shape).filter((name) => name !== 'topic');
  const compiled = Object.fromEntries(expressionNames.map((name) => [name, compile(name)]));
  return { ...compiled, topic, isSkipped, ...readIds(field, topic) };
}

/**
 * Analyzes the `device` and `via` expressions without running them, to find how the ids depend on the topic. Topic
 * permissions are derived from that.
 */
function readIds(
  field: DocumentCursor,
  { names }: TopicTemplate,
): Pick<TopicEntry, 'deviceId' | 'viaId' | 'hasSharedTopic'> {
  const [device, via] = ['device', 'via'].map((name) => {
    const inner = field.atAnySpelling(name);
    // Without an expression, the id is the topic variable of the same name, if the topic has one.
    if (inner.given === undefined) return names.includes(name) ? name : undefined;
    return typeof inner.value === 'number' ? `"${inner.text()}"` : inner.value;
  });
  // The variable names that the two expressions mention.
  const words = JSON.stringify([device, via])
    .split(/[^\w.?]+/)
    .map((word) => word.split('.')[0]);
  return {
    deviceId: expressionToId(device, names),
    viaId: via === undefined ? undefined : expressionToId(via, names),
    hasSharedTopic: !words.some((word = '') => word === 'topic' || names.includes(word)),
  };
}

/**
 * Converts the expression of `device` or `via` to a template of topic variables. For example, `site + "-" + id` becomes
 * `{site}-{id}`. Returns `*` for anything but a concatenation of topic variables and string literals.
 */
function expressionToId(expression: unknown, names: readonly string[]): string {
  if (typeof expression !== 'string') return '*';
  const parts = expression.split('+').map((part) => {
    const word = part.trim();
    return names.includes(word) ? `{${word}}` : /^(["'])([^"'\\{}*]*)\1$/.exec(word)?.[2];
  });
  return parts.includes(undefined) ? '*' : parts.join('');
}

function checkNoEmptyField(field: DocumentCursor): void {
  for (const [, inner] of field.entries()) {
    if (inner.given === undefined) throw inner.error(`give a value, or remove the field; an empty text is '""'`);
  }
}

/** The fields that make an entry produce something. */
const outputFields = ['online', 'report', 'event', 'reply'];
const fieldDependencies = {
  data: ['event'],
  changed: ['event'],
  partial: ['report'],
  retained: outputFields,
  output: ['reply'],
  error: ['reply'],
  more: ['reply'],
  payload: outputFields,
  each: outputFields,
  device: outputFields,
  via: outputFields,
  time: outputFields,
};

/**
 * Rejects a field without the field that it depends on. It would have no effect, and the messages would be dropped
 * silently.
 */
function checkDependencies(field: DocumentCursor): void {
  for (const [name, others] of Object.entries(fieldDependencies)) {
    if (
      field.atAnySpelling(name).given !== undefined &&
      others.every((other) => field.atAnySpelling(other).given === undefined)
    ) {
      throw field.atAnySpelling(name).error(`it has no effect without ${others.join(' or ')}`);
    }
  }
}

function readCommand(
  field: DocumentCursor,
  language: ProfileLanguage,
  knownVariables: ReadonlySet<string>,
  replyModes: readonly ('id' | 'next')[],
): CommandEntry {
  const { qos, timeoutMs } = field.fields(profileCommandFields, ['reply']);
  checkNoEmptyField(field);
  const topic = new TopicTemplate(field.atAnySpelling('topic'));
  if (/[+#]/.test(field.atAnySpelling('topic').text()) || !topic.names.every((name) => knownVariables.has(name))) {
    throw field
      .atAnySpelling('topic')
      .expected(`a topic without wildcards, with names from ${[...knownVariables].join(', ')}`);
  }
  const reply = field.atAnySpelling('reply');
  const expressions = new ProfileExpressions(language, commandVariables, field);
  return {
    topic,
    where: expressions.find(field.atAnySpelling('where')),
    payload: expressions.find(field.atAnySpelling('payload')) ?? (({ input }) => input),
    reply:
      reply.given === undefined && replyModes.length < 2
        ? (replyModes[0] ?? 'none')
        : reply.oneOf([...replyModes, 'none']),
    qos: qos === 0 ? 0 : 1,
    timeoutMs,
  };
}

/** Max length of a list that gets a field per channel. A longer list is a curve or an image. */
const channelsMax = 8;

/**
 * A function that profiles can call in their expressions. A meter with several channels reports an array, such as
 * `Power: [23, 67]`, but the history would store that as one string. So this adds a numeric field for each element:
 * `Power1` and `Power2`. The array itself stays, because rules read it by index.
 */
function withChannels(value: unknown): unknown {
  if (!isRecord(value)) return value;
  const fields: [string, unknown][] = [];
  for (const [name, inner] of Object.entries(value)) {
    fields.push([name, withChannels(inner)]);
    const items: readonly unknown[] = Array.isArray(inner) && inner.length <= channelsMax ? inner : [];
    for (const [index, item] of items.entries()) {
      const channel = `${name}${index + 1}`;
      if (typeof item === 'number' && !Object.hasOwn(value, channel)) fields.push([channel, item]);
    }
  }
  return Object.fromEntries(fields);
}
