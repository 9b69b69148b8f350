package example;

import java.nio.charset.StandardCharsets;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** The bank's logic. */
public final class Deposit {
    /** Adds a deposit to the view. The parameters are the account and the amount. */
    public static final String UPSERT = """
            insert into account_view as v (id, balance, events) values (?, ?, 1)
            on conflict (id) do update set balance = v.balance + excluded.balance, events = v.events + 1""";

    private static final Pattern AMOUNT = Pattern.compile("\"amount\"\\s*:\\s*(\\d+)\\s*[,}]");

    /** Reports whether an event is a deposit. */
    public static boolean matches(String eventType) {
        // A record without a type header counts as a deposit, the bank's only event. If your writer has several types, throw instead.
        return eventType.equals("Deposited") || eventType.isEmpty();
    }

    /** Returns the amount of a payload. A real service uses a JSON library. */
    public static long amount(int schemaVersion, byte[] payload) {
        if (schemaVersion != 1) { // the event is parked until a release knows its version
            throw new IllegalArgumentException("unknown schema version " + schemaVersion + " of Deposited");
        }
        Matcher amount = AMOUNT.matcher(new String(payload, StandardCharsets.UTF_8));
        if (!amount.find()) {
            throw new IllegalArgumentException("the payload has no amount");
        }
        return Long.parseLong(amount.group(1));
    }
}
