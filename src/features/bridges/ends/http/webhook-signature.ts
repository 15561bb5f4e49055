import { createHash, createHmac } from 'node:crypto';

/** The headers that sign a body by the Standard Webhooks specification. The same messages always have the same `webhook-id`. */
export function signWebhook(
  body: Uint8Array,
  ids: readonly string[],
  secret: string,
  nowMs: number,
): Record<string, string> {
  const id = `msg_${createHash('sha256').update(JSON.stringify(ids)).digest('hex').slice(0, 32)}`;
  const timestamp = String(Math.floor(nowMs / 1000));
  const key = secret.startsWith('whsec_') ? Buffer.from(secret.slice('whsec_'.length), 'base64') : secret;
  const signature = createHmac('sha256', key).update(`${id}.${timestamp}.`).update(body).digest('base64');
  return { 'webhook-id': id, 'webhook-timestamp': timestamp, 'webhook-signature': `v1,${signature}` };
}
