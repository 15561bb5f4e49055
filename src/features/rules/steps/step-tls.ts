import { type ConnectTls, isPem, pemFields } from '../../../io/tls/tls-options.js';
import type { RuleField } from '../api.js';
import { readSecretText, type SecretText } from './step-parts.js';

/** Gives `{ tls }` with the current secrets, or nothing for a step without that field. */
export type StepTls = (...given: Parameters<SecretText>) => Promise<{ readonly tls?: ConnectTls }>;

const textNames = ['ca', 'cert', 'key', 'passphrase', 'crl', 'servername'];

/** Reads the field `tls`. A rule may use only its secrets, so a plain text is never a path. */
export function readStepTls(field: RuleField | undefined): StepTls {
  if (field === undefined) return () => Promise.resolve({});
  const fields = field.fields('a map such as { ca: { file: ca.pem } }', [...textNames, 'verify']);
  const texts = textNames.flatMap((name) => {
    const part = fields.optional(name);
    return part === undefined ? [] : [[name, readSecretText(part, (plain) => readPlain(name, plain))] as const];
  });
  const verify = fields.optional('verify')?.choice(['true', 'false']);
  return async (message, services) => {
    const read: Record<string, string> = {};
    for (const [name, text] of texts) read[name] = await text(message, services);
    return { tls: { ...read, ...(verify !== undefined && { rejectUnauthorized: verify === 'true' }) } };
  };
}

function readPlain(name: string, field: RuleField): () => string {
  const isPemField = pemFields.some((one) => one === name);
  const what = `${isPemField ? 'PEM text' : 'a text'}, { env: NAME } or { file: NAME }`;
  const text = field.literal(what);
  if (isPemField && text !== '' && !isPem(text)) field.refuse(what, 'another text');
  return () => text;
}
