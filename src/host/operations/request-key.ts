import { ClusterError } from '../../base/errors.ts';
import { toJson } from '../../base/plain-json.ts';
import { isRecord } from '../../config/field-errors.ts';

/** The header `Idempotency-Key` of an HTTP request. */
export interface RequestKey {
  readonly text: string;
  /** The key as the id of a record or run. It includes the login, because two users may choose the same key. */
  readonly id: string;
  /** True if the request runs without the key once that is refused. */
  readonly isOptional: boolean;
}

/** Throws `invalid-value` if a repeated request has another input than the one that is stored for its key. */
export function checkSameInput(stored: unknown, repeated: unknown): void {
  if (toSortedJson(stored) === toSortedJson(repeated)) return;
  throw new ClusterError(
    'invalid-value',
    'this idempotency key was used with another input; give each request its own',
    {
      ran: false,
      details: { idempotency: 'reused' },
    },
  );
}

/** A client may write the fields of a repeated request in another order. */
function toSortedJson(value: unknown): string {
  return JSON.stringify(JSON.parse(toJson([value])), (_name, part: unknown) =>
    isRecord(part)
      ? Object.fromEntries(
          Object.keys(part)
            .toSorted()
            .map((name) => [name, part[name]]),
        )
      : part,
  );
}
