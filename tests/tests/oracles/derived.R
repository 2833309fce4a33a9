# Compares derived variables and overlap weights without noise with R's results for the pooled rows.
# Usage: Rscript derived.R PROGRAM, where PROGRAM is the path of `tributary`.

library(splines)
library(survival)

program <- normalizePath(commandArgs(trailingOnly = TRUE)[1])
setwd(tempdir())
tributary <- function(..., file = tempfile(), epsilon = "none") {
  arguments <- c(..., "--data", "tables", "--epsilon", epsilon, "--json")
  stopifnot(system2(program, shQuote(arguments), stdout = file, stderr = "log") == 0 || stop(readLines("log")))
  jsonlite::fromJSON(file)
}

set.seed(1)
n <- 4000
rows <- data.frame(
  entry = as.Date("2015-01-01") + sample(1000, n, TRUE), age = sample(18:95, n, TRUE), sex = sample(c("f", "m"), n, TRUE),
  kg = round(pmax(rnorm(n, 78, 14), 35), 1), metres = round(rnorm(n, 1.7, 0.09), 2),
  smoking = sample(c("never", "former", "current", NA), n, TRUE, c(5, 2, 2, 1))
)
risk <- with(rows, (age - 60) / 30 + (kg / metres^2 - 27) / 20 + smoking %in% "current" / 2)
rows$treated <- rbinom(n, 1, plogis(risk + (rows$sex == "m") * (rows$age - 50) / 40 - 0.5))
time <- ceiling(rexp(n, exp(risk - 0.4 * rows$treated) / 1500))
rows$censored <- rows$entry + sample(200:2000, n, TRUE)
rows$death <- replace(rows$entry + time, rows$entry + time > rows$censored, NA)
agency <- cut(as.numeric(rows$entry), 3, c("east", "north", "south"))
for (name in levels(agency)) {
  dir.create(file.path("tables", name), recursive = TRUE)
  write.csv(rows[agency == name, ], file.path("tables", name, "rows.csv"), row.names = FALSE, na = "")
}

# R evaluates the same texts.
definitions <- c(
  exit = "pmin(death, censored, as.Date('2020-06-30'), na.rm = TRUE)", days = "as.numeric(exit - entry)",
  died = "!is.na(death) & death <= exit", bmi = "kg / metres^2", band = "cut(age, c(20, 50, 70, Inf), right = FALSE)"
)
for (name in names(definitions)) rows[[name]] <- eval(str2lang(definitions[[name]]), rows)
derive <- paste0("--derive=", names(definitions), " = ", definitions)

report <- function(name, differences, limits) {
  cat(sprintf("%-58s %s\n", name, paste(sprintf("%.1e", differences), collapse = "  ")))
  stopifnot(is.finite(differences), differences <= limits)
}
compare <- function(name, ours, theirs, covariance) {
  errors <- sqrt(diag(covariance))
  stopifnot(nrow(ours$terms) == length(errors), ours$records == if (inherits(theirs, "coxph")) theirs$n else nobs(theirs))
  report(name, c(max(abs(ours$terms$estimate - coef(theirs)) / errors), max(abs(ours$terms$std_error / errors - 1))), c(0.05, 0.02))
}
robust <- function(fit) sandwich::vcovHC(fit, "HC0")
regress <- function(formula, ...) tributary("regress", formula, "rows", derive, ...)

cat("largest differences: coefficients in standard errors, and standard errors relative to R's\n")
formula <- "I(kg / metres^2) ~ cut(age, c(-Inf, 40, 60, Inf)) * sex + addNA(smoking)"
fit <- lm(formula, rows)
compare("linear, with expressions in the formula", regress(formula), fit, robust(fit))
formula <- "died ~ band + I(smoking %in% c('former', 'current')) + log(bmi) + ifelse(sex == 'm', age, 0)"
fit <- glm(formula, binomial, rows)
compare("logistic, with ages outside the breaks", regress(formula, "--family=logistic"), fit, robust(fit))
formula <- "died ~ treated + band + offset(log(as.numeric(exit - entry) / 365.25))"
fit <- glm(formula, poisson, rows)
compare("Poisson, with follow-up from dates", regress(formula, "--family=poisson"), fit, robust(fit))
formula <- "Surv(pmin(death, censored, na.rm = TRUE) - entry, !is.na(death)) ~ treated + bmi"
fit <- coxph(as.formula(formula), rows, ties = "breslow", robust = TRUE)
compare("Cox, with follow-up from dates", regress(formula), fit, vcov(fit))

formula <- "treated ~ ns(age, df = 3) * sex + I(kg / metres^2) + addNA(smoking)"
invisible(regress(formula, "--family=logistic", file = "propensity.json"))
rows$w <- abs(rows$treated - fitted(glm(formula, binomial, rows)))
overlap <- "--overlap=propensity.json"
fit <- coxph(Surv(days, died) ~ treated, rows, weights = w, ties = "breslow", robust = TRUE)
compare("Cox, with overlap weights", regress("Surv(days, died) ~ treated", overlap), fit, vcov(fit))
noisy <- sapply(1:12, function(seed) regress("Surv(days, died) ~ treated", overlap, "--seed", seed, epsilon = 2)$terms$estimate)
report("  mean error of 12 noisy fits", abs(mean(noisy) - coef(fit)) / sqrt(vcov(fit)), 1)
fit <- glm(died ~ treated, quasibinomial, rows, weights = w)
compare("logistic, with overlap weights", regress("died ~ treated", "--family=logistic", overlap), fit, robust(fit))

cat("largest absolute differences\n")
curves <- tributary("survival", "Surv(days, died) ~ treated", "rows", derive, overlap, "--every=1")$curves
ours <- sapply(curves$points, function(points) points$survival[findInterval(c(365, 1000), points$time)])
theirs <- summary(survfit(Surv(days, died) ~ treated, rows, weights = w), times = c(365, 1000))
report("Kaplan-Meier curves, with overlap weights", max(abs(ours - theirs$surv)), 1e-3)
rates <- tributary("rates", "Surv(days, died) ~ treated", "rows", derive, overlap, "--per=1")$rates
theirs <- with(rows, tapply(w * died, treated, sum) / tapply(w * days / 365.25, treated, sum))
report("rates per year, with overlap weights", max(abs(rates$rate[match(0:1, rates$group)] - theirs)), 1e-3)

smd <- function(x, w) {
  groups <- lapply(0:1, function(arm) cov.wt(cbind(x[rows$treated == arm]), w[rows$treated == arm]))
  (groups[[2]]$center - groups[[1]]$center) / sqrt((groups[[1]]$cov[1] + groups[[2]]$cov[1]) / 2)
}
balance <- tributary("table1", "rows", overlap, "--columns=age,sex,kg,bmi", derive)$balance
columns <- with(rows, list(age, sex == "m", kg, bmi))
report("standardised differences, without and with overlap weights", c(
  max(abs(balance$smd_unweighted - sapply(columns, smd, rep(1, n)))), max(abs(balance$smd - sapply(columns, smd, rows$w)))
), 1e-3)

answer <- tributary("query", "SELECT band, AVG(days) AS days FROM rows WHERE died AND band IS NOT NULL GROUP BY band", derive)
theirs <- with(subset(rows, died), tapply(days, band, mean))
report("SQL: mean days by band", max(abs(answer$days - theirs[answer$band])), 1e-3)
