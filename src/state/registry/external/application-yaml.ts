/**
 * Lets a node take its registry options, such as the address of ZooKeeper or etcd, from the YAML file of a Spring
 * application. It translates Spring's property names and `${NAME:default}` placeholders. A *store* is the system that
 * holds the registry, and has a nested block of its own in the file.
 */
import { isRecord } from '../../../config/field-errors.ts';
import type { Variables } from '../../../config/field.ts';
import { read } from '../../../config/read.ts';
import { findSpelling, simplify } from '../../../config/similar-names.ts';
import { parseYaml } from '../../../config/yaml.ts';
import { ClusterError, readField } from '../../../base/errors.ts';
import { registryFields, type RegistryOptions } from '../options.ts';
import { withoutOtherStores } from '../store-options.ts';

type Fields = Record<string, unknown>;

/** Maps Spring property names to option names. The keys are lowercase, without `-` and `_`. */
const springNames: ReadonlyMap<string, string> = new Map(
  Object.entries({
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
);
/** Settings that only tune a Java client, and are ignored. */
const javaOnlyNames = new Set(['driverclassname', 'retrypolicy', 'blockuntilconnected']);
/** Durations that Spring sets in the block of a store, but that are top-level options here. */
const topLevelDurations = ['sessionMs', 'heartbeatMs', 'timeoutMs'];
const secretNames = new Set(['password', 'url', 'key', 'passphrase']);
const placeholder = /\$\{([\w.-]+)(?::([^}]*))?\}/g;
const knownNames = [...Object.keys(registryFields.shape), 'pollMs'];

/**
 * Reads the `registry` block of a Spring-style application YAML file. `readFile` returns the contents of a file that
 * the block references. Error messages never include secrets.
 */
export function readApplicationYaml(
  text: string,
  variables: Variables,
  readFile: (path: string) => string,
): RegistryOptions {
  const fields = toFields(findBlock(text, readFile));
  const type =
    fields['type'] === undefined ? {} : { type: toOptionName(String(resolveValue('type', fields['type'], variables))) };
  // Drop the blocks of other stores first, because they may use variables that are not set here.
  const options = resolveValues(withoutOtherStores({ ...fields, ...type }), variables);
  for (const store of Object.values(options).filter(isRecord)) {
    for (const name of topLevelDurations.filter((time) => time in store)) {
      options[name] = store[name];
      Reflect.deleteProperty(store, name);
    }
  }
  // Placeholders were already resolved above, with Spring's syntax.
  return read(registryFields, options, {
    from: 'file',
    path: ['registry'],
    withoutDefaults: true,
    keepsPlaceholders: true,
    variables,
    readFile,
  });
}

function findBlock(source: string, readFile: (path: string) => string): unknown {
  // Quote Maven's @name@ placeholders, which are not valid YAML until the build replaces them.
  const text = source.replaceAll(/(?<=: )@[\w.-]+@(?=\s|$)/g, '"$&"');
  const blocks = [...parseYaml(text, { schema: 'failsafe', merge: true })].map((document) => {
    const error = document.findError({ allowsTags: true });
    if (error !== undefined) throw invalidOptions(`line ${error.line} is not valid YAML: ${error.message}`);
    // Read files lazily, because those referenced outside this block need not exist here.
    return readField(document.values((name) => () => readFile(name)).value, 'registry');
  });
  const [block, ...others] = blocks.filter(isRecord);
  if (others.length > 0) throw invalidOptions('several profiles have a block "registry:"; give a file with only one');
  if (block === undefined) throw invalidOptions('it needs a block "registry:" at the start of a line');
  return block;
}

function toFields(block: unknown): Fields {
  const fields = Object.entries(isRecord(block) ? block : {}).map(
    ([name, value]) => [toOptionName(name), value] as const,
  );
  return Object.fromEntries(
    fields.filter(
      ([name, value]) => !javaOnlyNames.has(simplify(name)) && value !== '' && value !== '~' && value !== null,
    ),
  );
}

function toOptionName(propertyName: string): string {
  return springNames.get(simplify(propertyName)) ?? findSpelling(propertyName, knownNames) ?? propertyName;
}

function resolveValues(block: unknown, variables: Variables): Fields {
  return Object.fromEntries(
    Object.entries(toFields(block)).map(([name, value]) => [name, resolveValue(name, value, variables)]),
  );
}

function resolveValue(name: string, value: unknown, variables: Variables): unknown {
  if (Array.isArray(value)) return value.map((item) => resolveValue(name, item, variables));
  if (isRecord(value)) return resolveValues(value, variables);
  // A function is a reference to a file, whose contents are read only now.
  if (typeof value === 'function') return String(value()).trimEnd();
  const text = String(value).replaceAll(placeholder, (_all, variable: string, fallback?: string) => {
    // In a shell, `${NAME:-x}` has the default `x`, but in Spring it is `-x`. In a secret that mistake would be hard to
    // find, so reject it.
    if (variables[variable] === undefined && fallback?.startsWith('-') === true && secretNames.has(simplify(name))) {
      throw invalidOptions(
        `${name}: write \${${variable}:default} without the - of a shell, which would be part of the default`,
      );
    }
    const found = variables[variable] ?? fallback;
    if (found === undefined) throw invalidOptions(`${name} needs the environment variable ${variable}`);
    return found;
  });
  // For Spring, `5M` is five minutes.
  return [...topLevelDurations, 'pollMs'].includes(name) ? text.toLowerCase() : text;
}

function invalidOptions(message: string): ClusterError {
  return new ClusterError('invalid-options', message);
}
