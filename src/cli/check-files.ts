import { existsSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { findYamlWarnings } from '../config/yaml-warnings.ts';
import { formOf } from '../config/field.ts';
import { isRecord } from '../config/field-errors.ts';
import { findField } from '../config/read.ts';
import { dummyVariableValue } from '../config/read-leaf.ts';
import { decodeTextFile } from '../config/text-file.ts';
import { parseYaml } from '../config/yaml.ts';
import { ClusterError, errorText, readField, withoutCode } from '../base/errors.ts';
import { isModuleName } from '../features/devices/api/document-protocol.ts';
import { loadDeviceProtocol } from '../features/devices/products/load-protocol.ts';
import { readProductFiles } from '../features/devices/products/product-files.ts';
import { checkRules } from '../features/rules/node-rules.ts';
import { isPem, pemFields } from '../io/tls/tls-options.ts';
import { createNode } from '../node/create-node.ts';
import { locateError, openDocument } from '../state/resources/api/open-document.ts';
import { readResourceFiles } from '../state/resources/api/resource-files.ts';
import { toFileErrors, readSources } from '../state/resources/read-sources.ts';
import { kindOf } from '../state/resources/stored-resource.ts';
import { type FileType, loadDocumentKinds, plainFiles } from './file-schemas.ts';
import type { NodeExtensions } from './load-extensions.ts';
import { checkNodeConfig, type NodeConfig } from './node-config.ts';

/** The result of checking one file. */
export interface FileReport {
  readonly file: string;
  /** Absent if the file could not be read, or its fields match no type. */
  readonly type?: FileType;
  /** The errors, one line each. */
  readonly faults: readonly string[];
  readonly warnings: readonly string[];
}

/**
 * Implements `scalebus check`: validates a file as a node would when reading it. It starts nothing, and runs no code
 * that the file refers to. `explicitType` is the type from `--as`, and is detected if undefined. `extensions` has the
 * custom steps and functions that rules may use.
 */
export async function checkFile(
  file: string,
  explicitType: FileType | undefined,
  extensions: NodeExtensions,
): Promise<FileReport> {
  let type = explicitType;
  try {
    type ??= await findType(file);
    const warnings = (await checks[type](file, extensions)) ?? [];
    return {
      file,
      type,
      faults: [],
      warnings: [...warnings, ...findYamlWarnings({ file, text: await readText(file) })],
    };
  } catch (error) {
    if (!(error instanceof ClusterError)) throw error;
    // The shared validation code begins its message with a line that only makes sense for `scalebus apply`.
    const lines = withoutCode(error.message)
      .replace(/^nothing was changed:\n/, '')
      .split('\n');
    const errors = lines.map((line) => (line.includes(file) || line.startsWith(' ') ? line : `${file}: ${line}`));
    return { file, ...(type === undefined ? {} : { type }), faults: errors, warnings: [] };
  }
}

/** The check for each file type. It throws on an error, and may return warnings. */
const checks: Readonly<
  Record<FileType, (file: string, extensions: NodeExtensions) => Promise<readonly string[] | void>>
> = {
  config: checkConfig,
  resources: checkResources,
  rule: (file, extensions) => checkRuleFiles([file], extensions),
  product: async (file) => {
    await readProductFiles([file]);
  },
  profile: async (file) => {
    await loadDeviceProtocol({ file, text: await readText(file) });
  },
};

async function checkRuleFiles(
  files: readonly string[],
  { steps, functions }: NodeExtensions,
): Promise<readonly string[]> {
  const warnings: string[] = [];
  // The node is never started. It only gives the rules a clock.
  await checkRules(createNode({ logger: false }), files, { steps, functions }, (warning) => warnings.push(warning));
  return warnings;
}

async function checkConfig(file: string, extensions: NodeExtensions): Promise<readonly string[]> {
  const config = checkNodeConfig(file);
  const { rules, load, products = [], devices = [] } = config;
  const profiles = devices.filter((name) => !isModuleName(name));
  for (const path of [...load, ...devices.filter(isModuleName), ...rules]) {
    if (!existsSync(path)) throw new ClusterError('invalid-options', `there is no file ${path}`);
  }
  if (products.length > 0) await readProductFiles(products);
  if (profiles.length > 0) await loadDeviceProtocol(profiles);
  // Rules may use steps from the config's `load` modules, which are never run here unless `--load` names them.
  const canCheckRules = load.length === 0 || Object.keys({ ...extensions.steps, ...extensions.functions }).length > 0;
  const ruleWarnings = canCheckRules ? await checkRuleFiles(rules, extensions) : [];
  const unchecked =
    canCheckRules || rules.length === 0 ? [] : ['its rules are not checked; give its modules with --load'];
  const missing = findMissingFiles(config).map((field) => `${field} names a file that is not on this machine`);
  return [
    ...config.warnings,
    ...ruleWarnings,
    ...[...unchecked, ...missing].map((line) => `config file ${file}: ${line}`),
  ];
}

/**
 * Returns the fields that name files missing on this machine, which may exist on the node's. It returns no paths,
 * because a malformed private key looks like a path and must not be printed.
 */
function findMissingFiles({ node, http, mqtt, registryConfig }: NodeConfig): readonly string[] {
  const brokerAndListeners = [mqtt, mqtt?.listen].flat();
  const pathsByField = {
    tls: pemsOf(node.tls),
    'httpCert or httpKey': pemsOf(http?.tls),
    'httpOidc.tls': pemsOf(http?.oidc?.tls),
    'mqttBroker.tls': pemsOf(mqtt?.tls),
    'mqttPasswords or a login': brokerAndListeners
      .flatMap((brokerOrListener) => readField(brokerOrListener, 'logins'))
      .map((login) => readField(login, 'file')),
    'mqttAcl or aclFile': brokerAndListeners.map((brokerOrListener) => readField(brokerOrListener, 'aclFile')),
    registryConfig: [registryConfig],
  };
  return Object.entries(pathsByField).flatMap(([field, paths]) => (paths.some(isMissing) ? [field] : []));
}

function pemsOf(tls: unknown): readonly unknown[] {
  return pemFields.map((name) => readField(tls, name));
}

/**
 * True for a path that does not exist. Two kinds of string are not paths: inline PEM text, and a value from an
 * environment variable, for which a check substitutes `dummyVariableValue`.
 */
function isMissing(path: unknown): boolean {
  return typeof path === 'string' && !isPem(path) && !path.includes(dummyVariableValue) && !existsSync(path);
}

async function checkResources(file: string, extensions: NodeExtensions): Promise<readonly string[]> {
  const warnings: string[] = [];
  const kinds = await loadDocumentKinds();
  // Each draft is one parsed resource with its place in the file. A check needs no digests, so the hash function is a
  // stub.
  const { drafts, faults } = await readSources(await readResourceFiles([file], undefined), () => '');
  for (const draft of drafts.values()) {
    const document = openDocument(draft.resource);
    try {
      const kind = kinds.get(kindOf(draft.resource.id));
      if (kind === undefined) throw new Error(`kind: give one of ${[...kinds.keys()].join(', ')}`);
      // Only rules get warnings here. Other kinds would warn about each template that looks like a placeholder.
      const warn =
        kindOf(draft.resource.id) === 'rule' ? (warning: string) => warnings.push(`${file}: ${warning}`) : undefined;
      await kind.check({ ...document, warn }, extensions);
    } catch (error) {
      faults.push(...toFileErrors(draft, locateError(document.source, error)));
    }
  }
  if (faults.length === 0) return warnings;
  const lines = faults.map(({ file: name, line, column, message }) => `${name}:${line}:${column}: ${message}`);
  throw new ClusterError('invalid-options', lines.join('\n'));
}

/** Detects the type of a file: the one whose fields match most top-level keys of the first document. */
async function findType(file: string): Promise<FileType> {
  const documents = [...parseYaml(await readText(file), { merge: true })];
  const [syntaxError] = documents.flatMap((document) => document.findError() ?? []);
  if (syntaxError !== undefined) {
    throw new ClusterError(
      'invalid-options',
      `${file}:${syntaxError.line}:${syntaxError.column}: ${syntaxError.message}`,
    );
  }
  const first = documents.find(({ isEmpty }) => !isEmpty)?.values().value;
  const keys = isRecord(first) ? Object.keys(first) : [];
  // A miscapitalized `Kind` is checked as a resource, so that the error points at it.
  if (!keys.includes('kind') && keys.some((key) => key.toLowerCase() === 'kind')) return 'resources';
  // Both a product file and a resource can have `kind: product`. A resource must have a `name`, while a product file
  // may take its name from the file name.
  if (keys.includes('kind')) {
    return readField(first, 'kind') === 'product' && !keys.includes('name') ? 'product' : 'resources';
  }
  const types = ['config', 'rule', 'product', 'profile'] as const;
  const scores = types.map((type) => {
    const form = formOf(plainFiles[type]);
    return keys.filter((key) => form.kind === 'group' && findField(form.shape, key, { from: 'file' }) !== undefined)
      .length;
  });
  const bestScoringTypes = types.filter((_, index) => scores[index] === Math.max(...scores));
  // Break a tie: a file without a `name` cannot be a rule.
  const [best, ...others] = bestScoringTypes.filter(
    (type) => type !== 'rule' || bestScoringTypes.length === 1 || keys.includes('name'),
  );
  if (best !== undefined && others.length === 0) return best;
  const why = first === undefined ? 'it is empty' : 'cannot detect the file type; pass it with --as';
  throw new ClusterError('invalid-options', why);
}

async function readText(file: string): Promise<string> {
  const bytes = await readFile(file).catch((cause: unknown) => {
    throw new ClusterError('invalid-options', `${file} cannot be read: ${errorText(cause)}`, { cause });
  });
  const decoded = decodeTextFile(bytes);
  if (decoded.kind === 'text') return decoded.text;
  throw new ClusterError(
    'invalid-options',
    `${file}:${decoded.line}:${decoded.column}: expected ${decoded.expected}, found ${decoded.found}`,
  );
}
