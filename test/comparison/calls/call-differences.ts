/**
 * What may differ between the ways of a call. Each entry is one row of the table in docs/guide/rpc.md, and a test keeps
 * the two in step. Add a row only if an ordinary user would be content with it. Anything else is a fault.
 */
import { readField } from '../../../src/base/errors.ts';
import {
  type AllowedDifference,
  type Mask,
  replacing,
  without,
  withoutFields,
  withoutItems,
  withoutRepeats,
} from '../allowed-differences.ts';
import { isObject } from '../observations.ts';

/** Replaces a result of `describeValue` with its JSON form. */
function toJsonForm(value: unknown): unknown {
  return isObject(value) && '$type' in value ? value['data'] : value;
}

function withoutUndefinedFields(value: unknown): unknown {
  if (!isObject(value) || '$type' in value) return value;
  return Object.fromEntries(Object.entries(value).filter(([, part]) => readField(part, '$type') !== 'undefined'));
}

function withoutLines(keys: RegExp, text: RegExp): Mask {
  return withoutItems(keys, (line) => text.test(String(line['text'])));
}

/** Lets the errors with these codes count as equal. Each code has its own status and details. */
function withEqualCodes(keys: RegExp, codes: readonly string[]): Mask {
  return replacing(keys, (value) =>
    codes.includes(String(readField(value, 'code'))) ? { codes, mayHaveRun: readField(value, 'mayHaveRun') } : value,
  );
}

/** An external client gets a log id in place of the message of a bug in a handler or a schema. */
function withoutUnexpectedMessage(value: unknown): unknown {
  if (!isObject(value)) return value;
  const isUnexpected = value['code'] === 'remote' || /a bug in the schema|log id/.test(String(value['message']));
  return isUnexpected ? { ...value, message: undefined, details: undefined } : value;
}

const jsonValues = /(HTTP|RSocket).*: (input|result)$/;

export const callDifferences: readonly AllowedDifference[] = [
  {
    name: 'within one node',
    masks: [
      replacing(/by reference.*: (input|result)$/, (value) =>
        readField(value, '$type') === 'instance' ? readField(value, 'data') : value,
      ),
      withoutLines(/by reference.*: log$/, /^a call inside this node/),
      without(/by reference, unsendable/),
    ],
  },
  { name: 'as a stream', masks: [without(/stream.*no timeout.*seconds left$/)] },
  {
    name: 'over HTTP or RSocket',
    masks: [
      replacing(jsonValues, withoutUndefinedFields),
      replacing(jsonValues, toJsonForm),
      withoutFields(/(HTTP|RSocket).*handler$/, /^tenant of s\d+$/),
      replacing(/(HTTP|RSocket).*: error$/, withoutUnexpectedMessage),
      withoutLines(/(HTTP|RSocket).*: log$/, /^a client got only the log id/),
      withEqualCodes(/(HTTP|RSocket).*no method.*: error$/, ['incompatible', 'not-found']),
      withoutLines(/(HTTP|RSocket).*no method.*: log$/, /^a service has another contract/),
    ],
  },
  { name: 'over HTTP', masks: [withoutLines(/HTTP.*: log$/, /^audit$/)] },
  {
    name: 'over RSocket',
    masks: [
      without(/RSocket.*seconds left$/),
      withoutRepeats(/^s\d+ RSocket.*(input|handler)$/),
      withEqualCodes(/RSocket.*no service.*: error$/, ['no-responders', 'not-executed']),
    ],
  },
];
