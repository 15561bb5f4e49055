import { expectedOf } from '../../../config/field-errors.ts';
import { type ConnectTls, isPem, pemFields } from '../../../io/tls/tls-options.ts';
import type { RuleMessage } from '../api.ts';
import type { FileField } from '../fields/file-field.ts';
import { secretMark } from '../fields/read-secret.ts';
import { tlsFields } from '../options.ts';
import type { UsedSecrets } from './used-secrets.ts';

/** Resolves the TLS options of a step with the current secrets. Returns `{}` if the step has no `tls` field. */
export type StepTls = (message: RuleMessage, secrets: UsedSecrets) => Promise<{ readonly tls?: ConnectTls }>;

/** Reads the `tls` field of a step. Refuses a certificate or key that is neither PEM nor a secret. */
export function readStepTls(field: FileField | undefined): StepTls {
  if (field === undefined) return () => Promise.resolve({});
  const fields = field.open(tlsFields);
  const { verify, ...templates } = fields.all();
  for (const name of pemFields) {
    // `outline` is the string as written, with `secretMark` in place of each secret. An absent field is also valid.
    const text = templates[name]?.outline ?? secretMark;
    if (text === secretMark || isPem(text)) continue;
    fields.required(name).refuse(expectedOf(tlsFields.shape.ca), 'another text');
  }
  return async (message, secrets) => {
    const resolved: Record<string, string> = {};
    for (const [name, text] of Object.entries(templates)) resolved[name] = await secrets.resolve(text.partsOf(message));
    return { tls: { ...resolved, ...(verify !== undefined && { rejectUnauthorized: verify }) } };
  };
}
