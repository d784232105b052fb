/** The checker of client histories: record a history with Recorder, store it in a file, and check it. */

export { RULES } from './anomalies.ts';
export { type Anomaly, type Counts, checkHistory, describeAnomalies, type Verdict } from './checker.ts';
export {
  type Answer,
  type Call,
  type HistoryEvent,
  isCall,
  type Level,
  type Note,
  type Outcome,
  type Producer,
  type Sighting,
} from './history.ts';
export { encodeEvent, encodeHeader, encodeHistory } from './history-file.ts';
export { Recorder } from './recorder.ts';
