import type { Resolved } from '../../../config/field.ts';
import { readDocument } from '../../../config/read.ts';
import type { LateSecret } from '../../../config/secret-text.ts';
import { ClusterError } from '../../../base/errors.ts';
import type { ResourceDocument } from '../../../host/resource-kind.ts';
import { selectsNodes } from '../../../state/resources/api/open-document.ts';
import type { TenantReach } from '../fields/file-field.ts';
import { secretMark, secretNames, toOutline } from '../fields/read-secret.ts';
import { receiverResource } from './options.ts';

/** The receiver types. A receiver document has exactly one of these fields. */
export const receiverTypes = ['mail', 'webhook', 'slack', 'teams', 'telegram', 'dingtalk', 'wecom'] as const;

/** The channel through which a receiver sends its messages. */
export type ReceiverType = (typeof receiverTypes)[number];

/** The validated document of a receiver, a resource that sends alarms to a mailbox, a webhook or a chat. */
export type ReceiverSettings = Resolved<typeof receiverResource> & { readonly type: ReceiverType };

/** Matches an HTTP URL without credentials, which could not be redacted from errors. */
export const httpUrl = /^https?:\/\/[^\s/\\?#@]+(?:[/?]\S*)?$/i;
const mailUrl = /^smtps?:\/\/[^\s/?@]+\/?$/i;

/**
 * Validates a receiver document. Throws `invalid-options`, and never includes a secret in the error. For a tenant,
 * `reach` limits the allowed servers.
 */
export function documentToSettings(document: ResourceDocument, reach?: TenantReach): ReceiverSettings {
  if (selectsNodes(document)) refuse('nodes', 'remove this field, because each node of a rule must know the receiver');
  const parsed = readDocument(receiverResource, document, { variablePrefix: 'RULE_' });
  const [type, other] = receiverTypes.filter((one) => parsed[one] !== undefined);
  if (type === undefined || other !== undefined) {
    refuse(other ?? 'a receiver', `give exactly one of ${receiverTypes.join(', ')}`);
  }
  const settings = { ...parsed, type };
  checkSecrets(settings, document.tenant !== undefined);
  checkServer(settings, reach);
  for (const name of Object.keys(parsed.webhook?.headers ?? {})) {
    if (!/^[\w.-]+$/.test(name)) refuse('headers', 'give names of letters, digits and -');
    if (document.tenant !== undefined && name.toLowerCase() === 'host') refuse('headers', 'a tenant cannot set host');
  }
  return settings;
}

/** Returns the URL of the server, which may contain secrets. */
export function addressOf({ mail, telegram, webhook, slack, teams, dingtalk, wecom }: ReceiverSettings): LateSecret {
  if (telegram !== undefined) return [`${telegram.server.replace(/\/$/, '')}/bot`, ...telegram.token, '/sendMessage'];
  return mail?.server ?? (webhook ?? slack ?? teams ?? dingtalk ?? wecom)?.url ?? [];
}

function checkSecrets(settings: ReceiverSettings, isOfTenant: boolean): void {
  const { type, mail, webhook, dingtalk, tls } = settings;
  const others = [mail?.user, mail?.password, dingtalk?.secret, ...Object.values(tls ?? {})];
  for (const part of [addressOf(settings), ...others, ...Object.values(webhook?.headers ?? {})].flat()) {
    // A part is either literal text or, as an object, a reference to a variable or a file of the node.
    if (typeof part !== 'object') continue;
    if (isOfTenant) refuse(type, 'give the text itself, because a tenant reads no variable or file of a node');
    const { form, what } = secretNames[part.source];
    if (!form.test(part.name)) refuse(type, `give ${what}`);
  }
}

function checkServer(settings: ReceiverSettings, reach: TenantReach | undefined): void {
  const { type } = settings;
  // The outline is the URL with `secretMark` in place of each secret. If it begins with one, the server is not known
  // yet.
  const outline = toOutline(addressOf(settings));
  if (outline.startsWith(secretMark)) return;
  if (type === 'mail' && !mailUrl.test(outline)) {
    refuse(type, 'give the server as smtp://HOST:PORT or smtps://HOST:PORT');
  }
  if (type !== 'mail' && !httpUrl.test(outline)) {
    refuse(type, 'give a URL that begins with http:// or https://, without spaces and without a password');
  }
  const [server = ''] = /^\w+:\/\/[^/?]*/.exec(outline) ?? [];
  if (reach?.allowsServer(server) !== false) return;
  refuse(type, `give a server that the operator has put into allowedOrigins of the tenant, not ${server}`);
}

function refuse(field: string, advice: string): never {
  throw new ClusterError('invalid-options', `${field}: ${advice}`);
}
