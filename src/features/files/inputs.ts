import type { Field } from '../../config/field.ts';
import { boolean, bytes, converted, count, fields, text } from '../../config/kinds.ts';
import { toOwnName } from '../../base/tenant-names.ts';
import { sha256Field, signOptions } from './method-options.ts';
import { anyText, flag, optional, required, nonNegativeInteger } from '../../host/operations/inputs.ts';
import { callBytesMax } from './wires.ts';

/** Valid file names. They need no escaping in a URL, and cannot refer to anything outside a directory. */
const namePattern = /^(?=.{1,200}$)\w[\w.+-]*(?:\/\w[\w.+-]*)*$/;
const nameAdvice = 'up to 200 letters, digits, ".", "_", "+" or "-", with "/" between segments, such as boiler/1.2.bin';

const nameField = converted(text({ expected: nameAdvice }), (name) => {
  if (namePattern.test(toOwnName(name))) return name;
  throw new Error(`give ${nameAdvice}`);
});

const uploadField = text({ pattern: /^[\da-f]{18}$/, expected: 'the id of an upload' });

/**
 * Input schemas with which the files service validates calls. It cannot rely on the validation of the HTTP endpoints,
 * because the input of a CLI command that uses a login bypasses it.
 */
export const inputs = createInputs(nameField, uploadField);

/**
 * Input schemas of the HTTP endpoints. They accept any file name, because the name of a tenant's file gets its prefix
 * only on the way to the service, which then validates it.
 */
export const endpointInputs = createInputs(anyText, anyText);

function createInputs(nameText: Field<string, string>, uploadText: Field<string, string>) {
  const name = required('the name of the file', nameText);
  const upload = required('the id that begin has given', uploadText);
  const writePosition = {
    name,
    upload,
    offset: required('the place of the first byte in the file', nonNegativeInteger),
  };
  return {
    list: fields({ prefix: optional('only names that begin with this', text({ min: 0, max: 250 })) }),
    name: fields({ name }),
    read: fields({
      name,
      sha256: optional('fail if the file has another content', sha256Field),
      offset: optional('the first byte; 0 by default', nonNegativeInteger),
      length: optional(`maximum number of bytes, up to ${callBytesMax}`, count({ max: callBytesMax })),
    }),
    begin: fields({
      name,
      size: optional('the size of the file', nonNegativeInteger),
      sha256: optional('refuse other content', sha256Field),
      resume: optional('resume an upload of this name and sha256, and keep this one for an hour', boolean()),
    }),
    write: fields({ ...writePosition, bytes: required('the bytes', bytes()) }),
    writeText: fields({
      ...writePosition,
      base64: required('the bytes in Base64: 256 KiB or 512 KiB, or the rest of the file'),
    }),
    finish: fields({
      name,
      upload,
      size: required('the size of the file', nonNegativeInteger),
      sha256: optional('refuse other content', sha256Field),
    }),
    abort: fields({ name, upload }),
    sign: fields({
      name,
      expiresInMs: flag('--expires-in <TIME>', 'how long the URL is valid, up to 365d', signOptions.shape.expiresInMs),
    }),
  };
}
