/** The form in which backups and mirrors store the state of features. */

export interface ItemId {
  readonly feature: string;
  readonly topic: string;
  /** The key is unique within the feature and the topic, and has no spaces. */
  readonly key: string;
}

/** A piece of state. Its value is JSON that only its feature interprets. */
export interface StateItem<Value = unknown> extends ItemId {
  readonly value: Value;
}
