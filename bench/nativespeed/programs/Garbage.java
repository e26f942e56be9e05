import java.util.SplittableRandom;

/** Builds responses as a web service does. Most are garbage at once, and a few stay in a cache. */
public class Garbage {
    public static void main(String[] args) {
        SplittableRandom random = new SplittableRandom(1);
        String[] cache = new String[10_000];
        for (long order = 0; ; order++) {
            StringBuilder response = new StringBuilder("{\"order\":").append(order).append(",\"items\":[");
            for (int i = random.nextInt(1, 10); i > 0; i--) {
                response.append("{\"article\":\"A-" + random.nextInt(100_000) + "\",\"cents\":" + random.nextInt(10_000) + "},");
            }
            String text = response.append("{}]}").toString();
            if (text.hashCode() % 1000 == 0) {
                cache[random.nextInt(cache.length)] = text;
            }
        }
    }
}
