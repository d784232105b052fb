import java.io.FileReader;
import java.util.Properties;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.*;
import org.apache.kafka.streams.kstream.*;
import org.apache.kafka.streams.processor.StateRestoreListener;
import org.apache.kafka.streams.state.Stores;

/** Counts the visits of each page in RocksDB, until its input ends. Its argument is a properties file. */
public class Counter {
  public static void main(String[] args) throws Exception {
    var settings = new Properties();
    settings.load(new FileReader(args[0]));
    var text = Serdes.String();
    var builder = new StreamsBuilder();
    builder.stream("visits", Consumed.with(text, text))
        .groupBy((visitor, page) -> page, Grouped.with(text, text))
        .aggregate(() -> "0", (page, visit, count) -> String.valueOf(Long.parseLong(count) + 1),
            Materialized.<String, String>as(Stores.persistentKeyValueStore("counts")).withValueSerde(text))
        .toStream()
        .to("totals", Produced.with(text, text));

    try (var streams = new KafkaStreams(builder.build(), settings)) {
      streams.setStateListener((state, before) -> {
        if (state == KafkaStreams.State.ERROR) Runtime.getRuntime().halt(1);
      });
      streams.setGlobalStateRestoreListener(new StateRestoreListener() {
        public void onRestoreStart(TopicPartition partition, String store, long from, long to) {}

        public void onBatchRestored(TopicPartition partition, String store, long offset, long records) {}

        public void onRestoreEnd(TopicPartition partition, String store, long records) {
          System.out.println("restored " + records);
        }
      });
      streams.start();
      System.in.readAllBytes();
    }
  }
}
