/**
 * Defines the resource kinds `rule` and `receiver`. A resource is a YAML document in the cluster's registry, and its
 * kind tells each node how to validate, start, update and stop it. A rule says which events to take and what to do with
 * them. A receiver sends alarms to a mailbox, a webhook or a chat.
 *
 * A *draft* is a document that is being validated before its commit. It is checked more strictly than a stored
 * document, which must still start after the products or the limits of the cluster have changed.
 *
 * `document.source` is the YAML, and `document.texts` has its parsed fields, with each value as it was typed.
 */
import { must } from '../../base/assert.ts';
import { base64ToBytes } from '../../base/base64.ts';
import type { WallClock } from '../../expression/api.ts';
import { ClusterError, readField } from '../../base/errors.ts';
import { finishNow, finishWithPauses, type Sliced } from '../../base/time/slices.ts';
import { createYield } from '../../base/time/turns.ts';
import { fields } from '../../config/kinds.ts';
import { simplify } from '../../config/similar-names.ts';
import { decodeTextFile } from '../../config/text-file.ts';
import { findPeerError } from '../../io/nodejs/optional-peers.ts';
import { followProducts, watchCompatibility } from './check/product-compatibility.ts';
import { CompiledCapacity } from './compiled-capacity.ts';
import { ruleFields } from './options.ts';
import { receiversOf } from './receivers/node-receivers.ts';
import { receiverResource } from './receivers/options.ts';
import { documentToSettings } from './receivers/receiver-settings.ts';
import type { RuleExtensions } from './api.ts';
import { compileRulesInSlices, resourceFields, type RuleLanguage } from './rule-compiler.ts';
import type { CompiledRule } from './rule-reader.ts';
import type { RuleTable } from './state/rule-host.ts';
import type {
  DataLoss,
  DocumentChange,
  DocumentKind,
  ResourceDocument,
  ResourceKind,
} from '../../host/resource-kind.ts';
import type { HostNode } from '../../host/host-node.ts';
import { startRunner } from './cluster/node-runners.ts';
import type { RuleHost } from './state/rule-host.ts';
import { serveRules } from './cluster/rule-service.ts';
import { limitTenantMemory } from './cluster/tenant-memory.ts';
import { readTable } from './cluster/rule-tables.ts';
import type { FeatureHost, KindContext } from '../../host/feature.ts';
import { namesTenant } from '../../state/resources/api/open-document.ts';
import { isAllowedOrigin } from './cluster/tenant-rules.ts';
import type { RuleFileSettings, TenantReach } from './fields/file-field.ts';
import { toClusterName } from '../../base/tenant-names.ts';
import { withYaml } from '../../config/yaml.ts';

const { name: _name, ...fieldsWithoutName } = ruleFields.shape;
/** A rule whose source is at most this long is compiled without yielding. */
const shortLengthMax = 8192;

/**
 * The fields of a rule that contain steps. They are in lower case, because field names are normalized for the lookup.
 */
const stepListFields: ReadonlySet<string> = new Set(['steps', 'parallel', 'else', 'escalate', 'onfailure']);

/** The servers that a new rule may reach, and the heap that it may use. */
type DraftLimits = Pick<RuleFileSettings, 'reach' | 'heap'>;

/**
 * The fields and validation of rules and receivers, for use without a node. No expression is evaluated, so a dummy
 * clock is enough.
 */
export const documentKinds = {
  rule: {
    fields: fields(fieldsWithoutName),
    check: (document: ResourceDocument, extensions: RuleExtensions = {}) => {
      // Only the cluster knows which servers a tenant may reach, so all are allowed here. `reach` is still set, because
      // it marks the rule as a tenant's, and such a rule must not read environment variables.
      const limits = { reach: document.tenant === undefined ? undefined : { allowsServer: () => true } };
      const rule = checkTables(document, finishNow(compileDocument(document, { wallMs: () => 0 }, extensions, limits)));
      for (const warning of rule.findWarnings()) document.warn?.(warning);
    },
  },
  receiver: { fields: receiverResource, check: (document: ResourceDocument) => void documentToSettings(document) },
} satisfies Record<string, DocumentKind>;

/** Creates the resource kinds `rule` and `receiver`. */
export function createKinds(
  host: FeatureHost<{ readonly resources: RuleExtensions }>,
  { exists }: KindContext,
): Record<string, ResourceKind> {
  const rule = createRuleKind(host, host.options.resources, exists, host.environment.readHeap?.().limitBytes);
  return {
    rule: { ...rule, needs: findDependencies, findLoss: (change) => findRuleLoss(host, change) },
    receiver: createReceiverKind(host),
  };
}

function createReceiverKind(host: FeatureHost): ResourceKind {
  return {
    // Resources start in stages. This stage precedes that of rules, so a receiver is ready for their first alarms.
    stage: 'storage',
    check: (document) => void documentToSettings(document, findAllowedServers(host, document)),
    // Removing a receiver deletes its queued messages. Updating it deletes nothing.
    findLoss: ({ before, after }) =>
      before && describeLoss(before, after === undefined ? ['any messages that wait'] : []),
    start: async (initialDocument) => {
      const { name, tenant } = initialDocument;
      // A receiver starts even if the mail package is missing, because its messages must be queued and rules may depend
      // on it.
      let mailError = await findMailError([initialDocument.texts]);
      const receiver = await receiversOf(host).start(name, documentToSettings(initialDocument));
      return {
        update: async (document) => {
          receiver.update(documentToSettings(document));
          mailError = await findMailError([document.texts]);
        },
        // The error for the status of the resource. Failed deliveries appear here only for a tenant's receiver. For the
        // operator's receivers, the queue raises a health warning instead.
        trouble: () => mailError ?? (tenant === undefined ? undefined : receiver.queue.findSendError()),
        stop: (reason) => receiversOf(host).stop(name, reason === 'removed'),
      };
    },
  };
}

/**
 * Describes the data that a change of a document discards. The `limits` of the result decide when that happens. An
 * object, even an empty one, keeps the data for a grace period, so that a rollback can restore it. `undefined` deletes
 * it immediately. A tenant gets no grace period, because its data would stay in memory without counting against any
 * quota.
 */
function describeLoss({ tenant }: ResourceDocument, lostData: readonly string[]): DataLoss {
  return { texts: lostData, limits: tenant === undefined ? {} : undefined };
}

async function findRuleLoss(
  host: FeatureHost<{ readonly resources: RuleExtensions }>,
  { isCreated, before, after }: DocumentChange,
): Promise<DataLoss | undefined> {
  if (isCreated || before === undefined) return undefined;
  // The rule is removed.
  if (after === undefined) return describeLoss(before, ['its state, and any events and messages that wait']);
  const { clock } = host.parts;
  const language = { ...serveRules(host).language, ...host.options.resources, findModel: undefined };
  // Returns a fingerprint of what the rule's state means, or `undefined` for a stateless rule. A change of it resets
  // the state.
  const readStateFingerprint = async (document: ResourceDocument): Promise<string | undefined> => {
    const compile = () => finishWithPauses(compileDocument(document, clock, language), createYield(clock));
    const { role, plan } = await withYaml(clock, document.source, compile);
    return role && `${role.name} ${plan.shape}`;
  };
  const oldFingerprint = await readStateFingerprint(before);
  const lostData =
    oldFingerprint === undefined || oldFingerprint === (await readStateFingerprint(after)) ? [] : ['its state'];
  const dropsQueuedMessages = findNotifySteps(before.texts).length > 0 && findNotifySteps(after.texts).length === 0;
  return describeLoss(before, dropsQueuedMessages ? [...lostData, 'any messages that wait'] : lostData);
}

/**
 * Returns the ids of the receivers that the `notify` steps of a rule name. They must exist, and start before the rule.
 */
function findDependencies({ texts, tenant }: ResourceDocument): readonly string[] {
  const names = findNotifySteps(texts).map((step) => readField(step, 'receiver'));
  return names.filter((name) => typeof name === 'string').map((name) => `receiver/${toClusterName(tenant, name)}`);
}

/** Returns the fields of each `notify` step in a rule, at any depth. */
function findNotifySteps(part: unknown): readonly unknown[] {
  if (typeof part !== 'object' || part === null || part instanceof Uint8Array) return [];
  const inner = Object.entries(part).filter(([field]) => Array.isArray(part) || stepListFields.has(simplify(field)));
  return [readField(part, 'notify') ?? [], ...inner.map(([, one]) => findNotifySteps(one))].flat();
}

/** Returns why this node cannot send mail, if any of these receivers or steps sends mail. */
async function findMailError(senders: readonly unknown[]): Promise<string | undefined> {
  return senders.some((one) => readField(one, 'mail') !== undefined) ? findPeerError('nodemailer', 'mail') : undefined;
}

/** The kind `rule`. Its fields are those of a rule file. */
export function createRuleKind(
  node: HostNode,
  extensions: RuleExtensions,
  exists: (id: string) => boolean,
  heapLimitBytes?: number,
): ResourceKind {
  const { clock } = node.parts;
  const served = serveRules(node);
  served.extend(extensions);
  const { steps = {}, functions = {}, expressionStepsMax } = extensions;
  const compiled = new WeakMap<ResourceDocument, CompiledRule>();
  const capacity = new CompiledCapacity(clock, heapLimitBytes);
  function* compile(document: ResourceDocument): Sliced<CompiledRule> {
    // A draft reserves heap while it compiles, and is rejected if the compiled rules of this node would need too much.
    const draft = document.isDraft === true ? capacity.open(document) : undefined;
    try {
      const limits = { reach: findAllowedServers(node, document), heap: draft?.heap };
      // Only drafts are checked against product models. A stored rule must start even if its products have changed.
      const findModel = draft && served.language.findModel;
      const language = { ...served.language, findModel, steps, functions, expressionStepsMax };
      const rule = yield* compileDocument(document, clock, language, limits);
      compiled.set(document, checkTables(document, rule));
      if (draft !== undefined) capacity.onChecked(document, rule.heapBytes);
      return rule;
    } finally {
      draft?.close();
    }
  }
  const ruleOf = (document: ResourceDocument): CompiledRule => compiled.get(document) ?? finishNow(compile(document));
  return {
    // When a product changes, the stored rules are checked against its new model.
    follows: followProducts(node),
    check: (document) => {
      if (document.source.length <= shortLengthMax) return void finishNow(compile(document));
      return finishWithPauses(compile(document), createYield(clock)).then(() => undefined);
    },
    start: async (initialDocument) => {
      // No closure may capture `initialDocument`, because that would retain the compiled first version.
      let newestDocument = initialDocument;
      let mailError = await findMailError(findNotifySteps(initialDocument.texts));
      const { tenant } = initialDocument;
      const unwatch = tenant === undefined ? undefined : limitTenantMemory(node, tenant);
      const openTable: RuleHost['openTable'] = async (name, _file, _onChange, key) =>
        tableOf(newestDocument, name, key);
      const overrides = { tenant, openTable };
      const started = await startRunner(node, [ruleOf(initialDocument)], {}, overrides).catch((error: unknown) => {
        unwatch?.();
        throw error;
      });
      capacity.onRunning(initialDocument, ruleOf(initialDocument).heapBytes);
      const compatibility = await watchCompatibility(node, initialDocument);
      const findError = (): string | undefined =>
        mailError ?? compatibility.findMismatch() ?? started.runner.findTenantError();
      served.errorSources.set(started.runner, () => findError() ?? started.runner.findTenantHint());
      return {
        trouble: findError,
        update: async (document) => {
          newestDocument = document;
          capacity.onRunning(document, ruleOf(document).heapBytes);
          await started.runner.replace(ruleOf(document));
          await compatibility.update(document);
          mailError = await findMailError(findNotifySteps(document.texts));
        },
        note: () => started.runner.findTenantHint() ?? started.runner.stats()[0]?.note,
        // The reason is also `removed` if the rule only moves to other nodes. It then still exists, and its state is
        // handed over to them instead of being deleted.
        stop: (reason) => {
          compatibility.stop();
          capacity.onStopped(newestDocument);
          const isDeleted = reason === 'removed' && !exists(`rule/${newestDocument.name}`);
          return started.stop(isDeleted ? 'deleted' : reason).finally(unwatch);
        },
      };
    },
  };
}

/**
 * Returns the servers that a tenant's new rule may reach. Stored rules are not checked: they still start after the
 * operator has disallowed a server, and only that step fails.
 */
function findAllowedServers(
  { parts }: HostNode,
  { tenant, isDraft, source }: ResourceDocument,
): TenantReach | undefined {
  if (tenant === undefined || isDraft !== true) return undefined;
  const tenantRecord = parts.access.findTenant(tenant);
  let isFromOperator: boolean | undefined;
  // The operator may add a server to `allowedOrigins` in the same commit as the rule, and `tenantRecord` does not show
  // that yet. A document from the operator, which is recognized by its field `tenant`, may therefore name any server.
  return {
    allowsServer: (url) =>
      tenantRecord === undefined ||
      isAllowedOrigin(tenantRecord.allowedOrigins ?? [], url) ||
      (isFromOperator ??= namesTenant(source)),
  };
}

function* compileDocument(
  document: ResourceDocument,
  clock: WallClock,
  language: RuleLanguage,
  limits: DraftLimits = {},
): Sliced<CompiledRule> {
  const { tenant } = document;
  if (tenant === undefined) return yield* compileSource(document, clock, language, limits);
  const warnings: string[] = [];
  const findModel: RuleLanguage['findModel'] = (product) => language.findModel?.(toClusterName(tenant, product));
  const rule = yield* compileSource(
    { ...document, warn: (warning) => warnings.push(warning) },
    clock,
    { tenant, findModel },
    limits,
  );
  if (rule.joins.some(({ kind }) => kind === 'map')) warnings.push('with: it has no shared maps');
  // For a tenant, warnings are errors. A slow regular expression, for example, would stall all other tenants.
  if (warnings.length > 0) {
    throw new ClusterError('invalid-options', `a tenant cannot use this: ${warnings.join('; ')}`);
  }
  return rule;
}

function* compileSource(
  document: ResourceDocument,
  clock: WallClock,
  language: RuleLanguage,
  limits: DraftLimits,
): Sliced<CompiledRule> {
  const { name, source: text, keepsPlaceholders, isDraft, warn } = document;
  const readFile = (file: string): string => readTextFile(document, file);
  const source = {
    file: `rule/${name}`,
    text,
    otherFields: resourceFields,
    readFile,
    keepsPlaceholders,
    isDraft,
    warn,
    ...limits,
  };
  const result = yield* compileRulesInSlices([source], clock, language);
  if (result.kind === 'rules') return must(result.rules[0], 'the rule of a document');
  const details = result.faults.map(({ line, column, expected, found, example = '' }) => ({
    line,
    column,
    message: `expected ${expected}, found ${found} (example: ${example})`,
  }));
  throw new ClusterError('invalid-options', details.map(({ message }) => message).join('; '), { details });
}

/** Parses each lookup table of the rule, so that an invalid one throws now. Returns the rule. */
function checkTables(document: ResourceDocument, rule: CompiledRule): CompiledRule {
  for (const { kind, source, keyText } of rule.joins) if (kind === 'table') tableOf(document, source, keyText);
  return rule;
}

function tableOf(document: ResourceDocument, name: string, keyName?: string): RuleTable {
  const rows = readTable(readTextFile(document, name, 'with: '), keyName);
  return { rows: () => rows, close: () => undefined };
}

function readTextFile({ files }: ResourceDocument, name: string, errorPrefix = ''): string {
  const file = files.get(name);
  if (file === undefined) {
    throw new ClusterError(
      'invalid-options',
      `${errorPrefix}write "table: !file ${name}", so that every node gets the file`,
    );
  }
  const decoded = decodeTextFile(base64ToBytes(file.base64));
  if (decoded.kind === 'text') return decoded.text;
  throw new ClusterError(
    'invalid-options',
    `${errorPrefix}${name}, line ${decoded.line}: expected ${decoded.expected}`,
  );
}
