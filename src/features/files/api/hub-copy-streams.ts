import { streamMark } from '../file-names.js';

/** What the streams begin with in which an edge keeps files of its hub. Their loss costs only another transfer. */
export const hubCopyStreamStart: string = `${streamMark}-of-hub.`;
