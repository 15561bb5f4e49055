import { bytesToText } from '../core/text.js';

/** Functions that every expression has. A name stands once for each number of parameters. A program's own function of that name wins. */
export const builtInFunctions: readonly (readonly [name: string, run: (...values: unknown[]) => unknown])[] = [
  ['abs', (value) => Math.abs(toNumber(value))],
  ['round', (value) => round(value, 0)],
  ['round', round],
  ['distanceM', distanceM],
  ['inPolygon', inPolygon],
  ['json', json],
];

/** Reads bytes or a text, such as the payload of an MQTT client. Other values are data already. */
function json(value: unknown): unknown {
  const text = value instanceof Uint8Array ? bytesToText(value) : value;
  return typeof text === 'string' ? JSON.parse(text.trim()) : value;
}

const earthRadiusM = 6_371_008.8;

/** Halves go away from zero. */
function round(value: unknown, digits: unknown): number {
  const number = toNumber(value);
  const scale = 10 ** toNumber(digits);
  const scaled = Math.abs(number) * scale;
  // 1.005 * 100 is a little less than 100.5 in doubles.
  const rounded = Math.round(scaled < 1e12 ? scaled * (1 + Number.EPSILON) : scaled) / scale;
  return number < 0 ? 0 - rounded : rounded;
}

/** The haversine formula. */
function distanceM(fromLat: unknown, fromLon: unknown, toLat: unknown, toLon: unknown): number {
  const [from, to] = [toRadians(fromLat), toRadians(toLat)];
  const east = toRadians(toLon) - toRadians(fromLon);
  const square = Math.sin((to - from) / 2) ** 2 + Math.cos(from) * Math.cos(to) * Math.sin(east / 2) ** 2;
  return 2 * earthRadiusM * Math.asin(Math.min(1, Math.sqrt(square)));
}

/** Counts the edges to the east of the point. Longitudes count from the first corner, so an area may cross the date line. */
function inPolygon(givenLat: unknown, givenLon: unknown, polygon: unknown): boolean {
  if (!Array.isArray(polygon) || polygon.length < 3) throw new Error('inPolygon needs three or more [lat, lon]');
  const [, origin] = toCorner(polygon[0], 0);
  const [lat, lon] = toCorner([givenLat, givenLon], origin);
  let [fromLat, fromLon] = toCorner(polygon.at(-1), origin);
  let isInside = false;
  for (const corner of polygon) {
    const [toLat, toLon] = toCorner(corner, origin);
    const crossing = fromLon + ((lat - fromLat) * (toLon - fromLon)) / (toLat - fromLat);
    if (fromLat > lat !== toLat > lat && lon < crossing) isInside = !isInside;
    [fromLat, fromLon] = [toLat, toLon];
  }
  return isInside;
}

function toCorner(corner: unknown, origin: number): [lat: number, lon: number] {
  if (!Array.isArray(corner)) throw new Error('a corner of a polygon is [lat, lon]');
  return [toNumber(corner[0]), ((toNumber(corner[1]) - origin + 540) % 360) - 180];
}

function toRadians(degrees: unknown): number {
  return (toNumber(degrees) * Math.PI) / 180;
}

function toNumber(value: unknown): number {
  if (typeof value === 'number') return value;
  throw new Error(`the function needs a number, and got ${value === null ? 'null' : typeof value}`);
}
