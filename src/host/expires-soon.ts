/**
 * Longest notice before an expiry. Tools such as certbot renew 30 days ahead, so a working renewal causes no notice.
 */
const noticeMaxMs = 21 * 86_400_000;

/**
 * True in the last three weeks of a certificate or token, and after it has expired. A short-lived one is renewed by a
 * tool, so only the last quarter of its lifetime counts.
 */
export function expiresSoon(
  { createdMs, expiresMs }: { readonly createdMs: number; readonly expiresMs: number },
  nowMs: number,
): boolean {
  return expiresMs - nowMs <= Math.min(noticeMaxMs, (expiresMs - createdMs) / 4);
}
