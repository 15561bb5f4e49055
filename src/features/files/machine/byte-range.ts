/** The headers of a request that decide which bytes it gets. */
export interface RangeHeaders {
  readonly range?: string | undefined;
  readonly 'if-range'?: string | readonly string[] | undefined;
  readonly 'if-match'?: string | undefined;
  readonly 'if-none-match'?: string | undefined;
}

/** The response status and, for 200 and 206, the byte range. `end` is exclusive. */
export type RangeChoice =
  | { readonly status: 200 | 206; readonly start: number; readonly end: number }
  | { readonly status: 304 | 412 | 416 };

/**
 * Evaluates the conditional and range headers, following sections 13.2.2 and 14 of RFC 9110. A `Range` that is
 * malformed or has several ranges is ignored, as the RFC allows.
 */
export function chooseRange(method: string, headers: RangeHeaders, size: number, etag: string): RangeChoice {
  if (!listsTag(headers['if-match'] ?? '*', [etag])) return { status: 412 };
  if (listsTag(headers['if-none-match'] ?? '', [etag, `W/${etag}`])) return { status: 304 };
  const usesRange = method === 'GET' && (headers['if-range'] ?? etag) === etag;
  return (usesRange ? findRange(headers.range ?? '', size) : undefined) ?? { status: 200, start: 0, end: size };
}

/** Parses a single byte range. Returns `undefined` if the header is to be ignored. */
function findRange(header: string, size: number): RangeChoice | undefined {
  const [, first = '', last = ''] = /^bytes=[ \t]*(\d*)-(\d*)$/i.exec(header) ?? [];
  if (first + last === '') return undefined;
  // A suffix range, `bytes=-N`, selects the last N bytes.
  if (first === '') {
    if (Number(last) === 0) return { status: 416 };
    return size === 0 ? undefined : { status: 206, start: Math.max(0, size - Number(last)), end: size };
  }
  const [start, end] = [Number(first), last === '' ? Infinity : Number(last) + 1];
  if (end <= start && start < size) return undefined;
  return start >= size ? { status: 416 } : { status: 206, start, end: Math.min(size, end) };
}

function listsTag(header: string, tags: readonly string[]): boolean {
  return header === '*' || header.split(',').some((one) => tags.includes(one.trim()));
}
