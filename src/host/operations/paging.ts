import { toJson } from '../../base/plain-json.ts';
import { optional, nonNegativeInteger } from './inputs.ts';

/** One page of a long list. */
export interface Rows<Row> {
  readonly rows: readonly Row[];
  /** True if there may be more rows. */
  readonly hasMore: boolean;
}

const rowsMax = 500;
/** A page ends early once its rows reach about this size, so that serializing it does not block the node. */
const rowBytesMax = 512 * 1024;

/** The input `limit` of every list. */
export const limit = optional(`maximum number of rows, up to ${rowsMax}; 100 by default`, nonNegativeInteger);

/** The inputs of a list that comes in pages. */
export const page = { after: optional('next of the page before, or else the name of its last row'), limit };

/** The number of rows for the input `limit`. */
export function countRows(requested = 100): number {
  return Math.max(1, Math.min(requested, rowsMax));
}

/** Reads the first items of a long list, and ends the call. */
export async function takeRows<Row>(items: AsyncIterable<Row> | Iterable<Row>, requested?: number): Promise<Rows<Row>> {
  const rows: Row[] = [];
  let bytes = 0;
  for await (const item of items) {
    if (rows.length >= countRows(requested) || bytes > rowBytesMax) return { rows, hasMore: true };
    rows.push(item);
    bytes += toJson(item).length;
  }
  return { rows, hasMore: false };
}

const jsonByPage = new WeakMap<object, string>();

/**
 * Like `takeRows`, for rows of any size. Each row is serialized as soon as it is read, while the source of `items`
 * still counts its memory against a quota, and `findPageJson` returns the JSON of the page. When the byte limit is
 * reached, `hasMore` is true without a check, because that would read another large row.
 */
export async function takeHeavyRows<Row>(items: AsyncIterable<Row>, requested?: number): Promise<Rows<Row>> {
  const [rows, jsonRows]: [Row[], string[]] = [[], []];
  let [bytes, hasMore] = [0, false];
  for await (const item of items) {
    hasMore = rows.length >= countRows(requested);
    if (hasMore) break;
    const text = toJson(item);
    rows.push(item);
    jsonRows.push(text);
    bytes += text.length;
    hasMore = bytes > rowBytesMax;
    if (hasMore) break;
  }
  const result = { rows, hasMore };
  jsonByPage.set(result, `{"rows":[${jsonRows.join(',')}],"hasMore":${hasMore}}`);
  return result;
}

/** The JSON of a result of `takeHeavyRows`; `undefined` for all other values. */
export function findPageJson(value: unknown): string | undefined {
  return typeof value === 'object' && value !== null ? jsonByPage.get(value) : undefined;
}

/** Reads all pages of a list. The page without `next` is the last one. */
export async function* eachPage<Page extends { readonly next?: string | undefined }>(
  read: (after: string) => Promise<Page>,
): AsyncGenerator<Page> {
  for (let after: string | undefined = ''; after !== undefined;) {
    const currentPage: Page = await read(after);
    yield currentPage;
    after = currentPage.next;
  }
}
