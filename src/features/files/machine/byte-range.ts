/** The headers of a request that decide which bytes it gets. */
export interface RangeHeaders {
  readonly range?: string | undefined;
  readonly 'if-range'?: string | readonly string[] | undefined;
  readonly 'if-match'?: string | undefined;
  readonly 'if-none-match'?: string | undefined;
}

/** A status, and for 200 and 206 the bytes from `start` to before `end`. */
export type RangeChoice =
  | { readonly status: 200 | 206; readonly start: number; readonly end: number }
  | { readonly status: 304 | 412 | 416 };

/** Follows sections 13.2.2 and 14 of RFC 9110. A server may ignore `Range`, which this one does if it is malformed or has several ranges. */
export function chooseRange(method: string, headers: RangeHeaders, size: number, etag: string): RangeChoice {
  const {
    range = '',
    'if-range': ifRange = etag,
    'if-match': ifMatch = '*',
    'if-none-match': ifNoneMatch = '',
  } = headers;
  if (!listsTag(ifMatch, [etag])) return { status: 412 };
  if (listsTag(ifNoneMatch, [etag, `W/${etag}`])) return { status: 304 };
  const whole = { status: 200, start: 0, end: size } as const;
  const [, first = '', last = ''] = /^bytes=[ \t]*(\d*)-(\d*)$/i.exec(range) ?? [];
  if (method !== 'GET' || ifRange !== etag || first + last === '') return whole;
  if (first === '') {
    if (Number(last) === 0) return { status: 416 };
    return size === 0 ? whole : { status: 206, start: Math.max(0, size - Number(last)), end: size };
  }
  if (last !== '' && Number(last) < Number(first)) return whole;
  if (Number(first) >= size) return { status: 416 };
  return { status: 206, start: Number(first), end: last === '' ? size : Math.min(size, Number(last) + 1) };
}

function listsTag(header: string, tags: readonly string[]): boolean {
  return header === '*' || header.split(',').some((one) => tags.includes(one.trim()));
}
