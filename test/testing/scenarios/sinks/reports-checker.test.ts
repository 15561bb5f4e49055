import { findReportErrors, type SinkContents } from './reports-checker.ts';
import { itAccepts, itRefuses } from '../../checker-cases.ts';

describe('testing/scenarios/sinks/reports-checker', () => {
  const sent = [
    { name: 'once', isAcknowledged: true, sendsMax: 1 },
    { name: 'twice', isAcknowledged: true, sendsMax: 2 },
    { name: 'open', isAcknowledged: false, sendsMax: 1 },
  ];
  const both = ['once', 'twice'];
  const judge = (wrong: Partial<SinkContents>) => () =>
    findReportErrors(sent, { records: both, alarms: both, tickets: both, bridged: both, ...wrong });

  itAccepts('each acknowledged report at each sink', judge({}));
  itAccepts('a report that its device has sent twice', judge({ records: [...both, 'twice', 'open'] }));
  for (const place of ['records', 'alarms', 'tickets', 'bridged']) {
    itRefuses(`a loss in the ${place}`, /acknowledged report once is missing/, judge({ [place]: ['twice'] }));
    itRefuses(`a repetition in the ${place}`, /once is there 2 times/, judge({ [place]: [...both, 'once'] }));
  }
  itRefuses('two alarms for a repeated report', /twice is there 2 times/, judge({ alarms: [...both, 'twice'] }));
  itRefuses('a report that nobody has sent', /nobody has sent other/, judge({ records: [...both, 'other'] }));
});
