/** Whether a job in this state has left its queue. */
export function isFinished(state: string): boolean {
  return state === 'completed' || state === 'dropped' || state === 'finished';
}
