import { ClusterError, readField } from '../../../../base/errors.ts';
import { toJson } from '../../../../base/plain-json.ts';
import type { BridgeMessage, BridgePlan } from '../../api/bridge.ts';
import { requireString, forwardOf } from '../clients.ts';
import type { Refusal } from '../outcome.ts';
import { fieldsOf, timeToIsoString } from '../values.ts';
import { readBulkItem } from './http-refusals.ts';
import { parseFields } from '../../file/settings-group.ts';
import { elasticsearchFields, ndjsonFields } from '../options.ts';

/**
 * Encodes the messages of an HTTP bridge as the body of a request. The bridge's field `format` selects the
 * implementation.
 */
export interface HttpFormat {
  readonly contentType: string;
  /** Encodes one message. Throws if it does not fit the format. `query` comes from the server's URL. */
  encode(message: BridgeMessage, query: URLSearchParams): string;
  join(parts: readonly string[]): string;
  /** Returns the path and query for requests, if they differ from those of the server's URL. */
  toPath?(path: string, query: URLSearchParams): string;
  /**
   * Adapts the format to an error response. Returns a description of the conflict if `encode` may now produce something
   * that the server accepts.
   */
  adaptToTypeConflict?(text: string): string | undefined;
  /** Reads the result for each of `count` messages from a successful response. */
  readResults?(text: string, count: number): (Refusal | undefined)[];
}

/** Ends each part with a line break. */
export function joinLines(parts: readonly string[]): string {
  return `${parts.join('\n')}\n`;
}

/** A JSON array with one object for each message. */
export function createJsonFormat(): HttpFormat {
  return {
    contentType: 'application/json',
    encode: ({ id, topic, key, timeMs, headers, value }) => toJson({ id, topic, key, timeMs, headers, value }),
    join: (parts) => `[${parts.join()}]`,
  };
}

/** One line of JSON for each value. */
export function createNdjsonFormat({ forwards }: BridgePlan): HttpFormat {
  const routes = forwards.map((forward) => parseFields(forward, ndjsonFields));
  return {
    contentType: 'application/x-ndjson',
    encode(message) {
      const { idField } = forwardOf(routes, message);
      return toJson(idField === undefined ? message.value : { ...toDocument(message), [idField]: message.id });
    },
    join: joinLines,
  };
}

/**
 * The bulk format of Elasticsearch and OpenSearch. By default the message id is the document id, so a retry adds no
 * duplicate.
 */
export function createElasticsearchFormat({ forwards }: BridgePlan): HttpFormat {
  const routes = forwards.map((forward) => {
    requireString(forward, 'remoteTopic', 'give the name of the index or data stream');
    return parseFields(forward, elasticsearchFields);
  });
  return {
    contentType: 'application/x-ndjson',
    encode(message) {
      const id = forwardOf(routes, message).documentId?.(message.event);
      const action = { [id === undefined ? 'create' : 'index']: { _index: message.topic, _id: id ?? message.id } };
      const document = { '@timestamp': timeToIsoString(message.timeMs), ...toDocument(message) };
      return `${JSON.stringify(action)}\n${toJson(document)}`;
    },
    join: joinLines,
    readResults(text, count) {
      const response: unknown = text.trimStart().startsWith('{') ? JSON.parse(text) : undefined;
      if (readField(response, 'errors') === false) return [];
      const items = readField(response, 'items');
      if (Array.isArray(items) && items.length === count) return items.map(readBulkItem);
      throw new ClusterError('protocol', 'this is not the answer to a bulk request: the address must end with _bulk');
    },
  };
}

function toDocument({ value }: BridgeMessage): Record<string, unknown> {
  return Object.fromEntries(fieldsOf(value, 'the value'));
}
