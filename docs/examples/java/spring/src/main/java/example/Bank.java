package example;

import java.net.URI;
import java.util.Map;
import org.springframework.boot.SpringApplication;

/** The command line that both examples share. A service needs none of this. */
public final class Bank {
    /** The payload of the event Deposited. */
    public record Deposited(long amount, Integer n) {}

    /** The service that "write" calls. */
    public interface Accounts {
        void deposit(String id, int n);
    }

    /** Rolls a deposit back. It is unchecked, because Spring commits after a checked exception. */
    public static final class Refused extends RuntimeException {
        private static final long serialVersionUID = 1;
    }

    private Bank() {}

    /** Runs "write N START" or "consume". */
    public static void run(Class<?> example, String[] args) {
        SpringApplication application = new SpringApplication(example);
        application.setDefaultProperties(toProperties(URI.create(System.getenv("DATABASE_URL"))));
        switch (args.length == 0 ? "" : args[0]) {
            case "write" -> write(application, Integer.parseInt(args[1]), Integer.parseInt(args[2]));
            case "consume" -> consume(application);
            default -> throw new IllegalArgumentException("usage: write N START | consume");
        }
    }

    private static void consume(SpringApplication application) {
        if (!System.getenv().getOrDefault("METRICS_PORT", "").isEmpty()) {
            application.setAdditionalProfiles("metrics");
        }
        application.run();
    }

    private static void write(SpringApplication application, int count, int start) {
        try (var context = application.run("--walpost.auto-startup=false")) {
            Accounts accounts = context.getBean(Accounts.class);
            for (int n = start; n < start + count; n++) {
                try {
                    accounts.deposit("acct-" + n % 7, n);
                } catch (Refused expected) {
                    // the event is rolled back too
                }
            }
        }
    }

    private static Map<String, Object> toProperties(URI database) {
        String[] user = database.getUserInfo().split(":", 2);
        String address = database.getRawAuthority().replaceFirst("^.*@", "");
        return Map.of(
                "spring.datasource.url", "jdbc:postgresql://" + address + database.getRawPath() + "?" + database.getRawQuery(),
                "spring.datasource.username", user[0],
                "spring.datasource.password", user.length > 1 ? user[1] : "");
    }
}
