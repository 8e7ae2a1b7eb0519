import java.util.*;

/** A field in which the results of an operation differ. The field "outcome" stands for the whole result. */
record Difference(Operation op, String field, Result hadoop, Result redoubt) {
  static List<Difference> between(Operation op, Result hadoop, Result redoubt) {
    if (!hadoop.outcome().equals(redoubt.outcome())) return List.of(new Difference(op, "outcome", hadoop, redoubt));
    return hadoop.fields.keySet().stream()
        .filter(f -> !hadoop.fields.get(f).equals(redoubt.fields.get(f)))
        .filter(f -> redoubt.fields.containsKey(f) || !f.contains("/")) // a missing entry shows in the field "names"
        .map(f -> new Difference(op, f, hadoop, redoubt)).toList();
  }

  String valueIn(Result r) { return field.equals("outcome") ? r.outcome() : r.fields.get(field); }

  /** Returns what differences with the same cause probably have in common. */
  String signature() {
    String where = op.args().toString().contains("/.snapshot") ? " in a snapshot" : "";
    if (!field.equals("outcome")) return op.name() + where + ": " + field.substring(field.indexOf('/') + 1);
    return (op.name() + where + ": " + hadoop.outcome() + " or " + redoubt.outcome()).replaceAll("(\\w+\\.)+(?=[A-Z])|\\d+", "");
  }

  @Override public String toString() {
    return ("    " + op + "\n      " + field + " on Hadoop:  " + valueIn(hadoop) + " " + Objects.toString(hadoop.message, "")
        + "\n      " + field + " on Redoubt: " + valueIn(redoubt) + " " + Objects.toString(redoubt.message, "")).replace(Generator.LONG_NAME, "n{256}");
  }
}
