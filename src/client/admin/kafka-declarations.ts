/** Lists what Kafka's clients have set for a topic, for the console. */
import type { TopicInfo } from '../../protocol/index.ts';
import { hasEffect } from '../../protocol/kafka-settings.ts';

export interface Declaration {
  readonly name: string;
  readonly text: string;
  /** False if the setting is only stored, so that it reads back as given. */
  readonly hasEffect: boolean;
}

export function declarationsOf(topic: TopicInfo): readonly Declaration[] {
  return Object.entries(topic.kafka?.settings ?? {}).map(([name, text]) => {
    return { name, text, hasEffect: hasEffect(topic, name, text) };
  });
}
