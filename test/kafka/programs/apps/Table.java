import java.io.FileReader;
import java.util.Properties;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.*;
import org.apache.kafka.streams.kstream.*;
import org.apache.kafka.streams.state.*;

/** Keeps the latest note of each key, and prints the table when its input ends. Its argument is a properties file. */
public class Table {
  public static void main(String[] args) throws Exception {
    var settings = new Properties();
    settings.load(new FileReader(args[0]));
    var text = Serdes.String();
    var builder = new StreamsBuilder();
    builder.stream("notes", Consumed.with(text, text))
        .toTable(Materialized.<String, String>as(Stores.inMemoryKeyValueStore("notes"))
            .withKeySerde(text).withValueSerde(text).withCachingDisabled());

    try (var streams = new KafkaStreams(builder.build(), settings)) {
      streams.setStateListener((state, before) -> {
        if (state == KafkaStreams.State.ERROR) Runtime.getRuntime().halt(1);
        System.out.println("state " + state);
      });
      streams.start();
      System.in.readAllBytes();
      var query = StoreQueryParameters.fromNameAndType("notes", QueryableStoreTypes.<String, String>keyValueStore());
      try (var rows = streams.store(query).all()) {
        rows.forEachRemaining(row -> System.out.println("row " + row.key + "=" + row.value));
      }
    }
  }
}
