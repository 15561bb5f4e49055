/**
 * Exports for rules that run over the history. Unlike `node.history`, the RPC methods in `historyWires` return batches
 * with their completeness notes, and can be restricted to a device scope and a tenant.
 */

export { HistoryIntake } from '../intake/history-intake.ts';
export { nestReadings } from '../query/nest-readings.ts';
export { readRange } from '../query/query-fields.ts';
export { historyService, queryTimeoutMs, wires as historyWires } from '../wires.ts';
