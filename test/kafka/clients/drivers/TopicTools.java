import java.io.*;
import java.util.Arrays;
import org.apache.kafka.common.utils.Exit;

/** Runs kafka-topics or kafka-configs for each input line, so that one JVM serves many commands. */
public class TopicTools {
  public static void main(String[] args) {
    Exit.setExitProcedure((code, message) -> {
      if (code != 0) System.out.println("failed");
    });
    new BufferedReader(new InputStreamReader(System.in)).lines().forEach(line -> {
      String[] words = line.split(" ");
      String[] flags = Arrays.copyOfRange(words, 1, words.length);
      if (words[0].equals("topics")) org.apache.kafka.tools.TopicCommand.main(flags);
      else kafka.admin.ConfigCommand.main(flags);
      System.out.println("finished");
    });
  }
}
