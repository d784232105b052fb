import java.io.*;
import org.apache.kafka.tools.consumer.group.ConsumerGroupCommand;

/** Runs kafka-consumer-groups with the arguments of each input line, so that one JVM serves many commands. */
public class GroupTool {
  public static void main(String[] args) {
    new BufferedReader(new InputStreamReader(System.in)).lines().forEach(line -> {
      ConsumerGroupCommand.main(line.split(" "));
      System.out.println("\nfinished");
    });
  }
}
