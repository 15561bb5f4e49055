import { LineCounter, parseAllDocuments, visit } from 'yaml';
import { ClusterError, readField } from '../../../core/errors.js';

type Fields = Record<string, unknown>;
type Variables = Readonly<Record<string, string | undefined>>;

/** Our name for each name in a file, without case, `-` and `_`. */
const names = new Map([
  ...['sessionMs', 'heartbeatMs', 'timeoutMs', 'pollMs', 'requestBytesMax', 'onLost', 'onUnreachable'].map(
    (name) => [name.toLowerCase(), name] as const,
  ),
  ...Object.entries({
    connectstring: 'servers',
    endpoints: 'servers',
    jdbcurl: 'url',
    user: 'username',
    mariadb: 'mysql',
    postgres: 'postgresql',
    sessiontimeout: 'sessionMs',
    heartbeatinterval: 'heartbeatMs',
    heartbeatrefreshinterval: 'heartbeatMs',
    connectiontimeout: 'timeoutMs',
  }),
]);
/** Settings that only tune a Java client. */
const javaNames = new Set(['driverclassname', 'retrypolicy', 'blockuntilconnected']);
const storeNames = new Set(['zookeeper', 'etcd', 'mysql', 'postgresql']);
const timeNames = ['sessionMs', 'heartbeatMs', 'timeoutMs'];
const unitMs: Readonly<Record<string, number>> = { ms: 1, s: 1000, m: 60_000 };

/** Reads the block `registry` of an application's YAML file as options, which the caller checks. Errors never show a value. */
export function readApplicationYaml(text: string, variables: Variables): Fields {
  const block = toFields(findBlock(text));
  const type = block['type'] === undefined ? undefined : toName(String(toValue('type', block['type'], variables)));
  // The blocks of other stores may name variables that are not set here.
  const used = Object.entries(block).filter(([name]) => type === undefined || name === type || !storeNames.has(name));
  const options: Fields = Object.fromEntries(used.map(([name, value]) => [name, toValue(name, value, variables)]));
  for (const store of Object.values(options).filter(isFields)) {
    for (const name of timeNames.filter((time) => time in store)) {
      options[name] = store[name];
      Reflect.deleteProperty(store, name);
    }
  }
  return type === undefined ? options : { ...options, type };
}

function findBlock(typed: string): Fields {
  const lineCounter = new LineCounter();
  // With this schema every value stays the text that was typed, so the password 0123 keeps its zero.
  const options = { schema: 'failsafe', merge: true, prettyErrors: false, logLevel: 'error', lineCounter } as const;
  // Maven replaces @name@ when it builds the application. Before that, it is not valid YAML.
  const text = typed.replaceAll(/(?<=: )@[\w.-]+@(?=\s|$)/g, '"$&"');
  const refuseAt = (offset = 0): never => {
    const todo = 'check the indentation, and put a value in quotes if it begins with a sign such as *, & or !';
    throw refusal(`line ${lineCounter.linePos(offset).line} is not valid YAML; ${todo}`);
  };
  const blocks = parseAllDocuments(text, options).map((document) => {
    for (const { pos } of document.errors) refuseAt(pos[0]);
    visit(document, {
      Alias: (_key, node) => (node.resolve(document) === undefined ? refuseAt(node.range?.[0]) : undefined),
      Scalar: (_key, { source, tag, anchor, range }) =>
        source === '' && (tag ?? anchor) !== undefined ? refuseAt(range?.[0]) : undefined,
    });
    return readField(document.toJS(), 'registry');
  });
  const [block, ...others] = blocks.filter(isFields);
  if (others.length > 0) throw refusal('several profiles have a block "registry:"; give a file with only one');
  if (block === undefined) throw refusal('it needs a block "registry:" at the start of a line');
  return block;
}

function toFields(given: Fields): Fields {
  const fields = Object.entries(given).map(([name, value]) => [toName(name), value] as const);
  return Object.fromEntries(
    fields.filter(([name, value]) => !javaNames.has(name) && value !== '' && value !== '~' && value !== null),
  );
}

function toName(typed: string): string {
  const plain = typed.toLowerCase().replaceAll(/[-_]/g, '');
  return names.get(plain) ?? plain;
}

function toValue(name: string, value: unknown, variables: Variables): unknown {
  if (Array.isArray(value)) return value.map((item) => toValue(name, item, variables));
  if (isFields(value)) {
    return Object.fromEntries(
      Object.entries(toFields(value)).map(([key, item]) => [key, toValue(key, item, variables)]),
    );
  }
  const text = String(value).replaceAll(
    /\$\{([\w.-]+)(?::([^}]*))?\}/g,
    (_all, variable: string, fallback?: string) => {
      const found = variables[variable] ?? fallback;
      if (found === undefined) throw refusal(`${name} needs the environment variable ${variable}`);
      return found;
    },
  );
  const [, digits, unit = 'ms'] = /^(\d+) ?(ms|s|m)?$/i.exec(text) ?? [];
  return /(?:Ms|Max)$/.test(name) && digits !== undefined ? Number(digits) * (unitMs[unit.toLowerCase()] ?? 1) : text;
}

function isFields(value: unknown): value is Fields {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

function refusal(why: string): ClusterError {
  return new ClusterError('invalid-options', why);
}
